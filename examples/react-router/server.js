import { createRequestHandler } from "@react-router/express";
import express from "express";
import * as build from "./build/server/index.js";

const app = express().use(express.static("build/client"), createRequestHandler({ build }));

const server = app.listen(process.env.PORT ?? 3000);
for (const name of ["SIGTERM", "SIGINT"])
  process.once(name, () => {
    server.prependListener("request", (_, response) => response.setHeader("connection", "close"));
    server.close(() => process.emit("shutdown"));
  });
