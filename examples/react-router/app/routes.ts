import { route } from "@react-router/dev/routes";

export default [route("seats/:seat/:user", "routes/seat.ts")];
