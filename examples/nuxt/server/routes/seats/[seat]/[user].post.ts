import { seats } from "../../../quorate/shop";
import { db } from "../../../plugins/db";

export default defineEventHandler((event) => {
  const { seat = "", user = "" } = getRouterParams(event, { decode: true });
  return db.use(seats).reserve(seat, user);
});
