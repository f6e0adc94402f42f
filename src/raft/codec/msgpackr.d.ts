/** Gives types to an entry point of msgpackr that has none. */

declare module "msgpackr/index-no-eval" {
  export { Packr } from "msgpackr";
}
