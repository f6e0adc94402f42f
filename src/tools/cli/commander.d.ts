/** Lets the compiler infer the types of operands and options from their declarations. */

declare module "commander" {
  export * from "@commander-js/extra-typings";
}
