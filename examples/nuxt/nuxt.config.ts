import { cp } from "node:fs/promises";

export default defineNuxtConfig({
  compatibilityDate: "2026-01-01",
  nitro: { esbuild: { options: { target: "es2022" } } }, // allows await at the top level
  $production: {
    hooks: { "nitro:build:public-assets": () => cp("server/quorate", ".output/server/quorate", { recursive: true }) },
  },
});
