import type { Server } from "node:http";
import { Controller, Inject, Module, Param, Post } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import type { Embedded } from "quorate";
import { DB, DbModule } from "./db.module";
import { seats } from "./shop";

@Controller("seats")
class SeatsController {
  constructor(@Inject(DB) private readonly db: Embedded) {}

  @Post(":seat/:user")
  reserve(@Param("seat") seat: string, @Param("user") user: string) {
    return this.db.use(seats).reserve(seat, user);
  }
}

@Module({ imports: [DbModule], controllers: [SeatsController] })
class AppModule {}

void NestFactory.create(AppModule).then(async (app) => {
  const server: Server = await app.enableShutdownHooks().listen(process.env.PORT ?? 3000);
  // Without this header, a client that keeps using its connection would keep the stopping server open.
  server.prependListener("request", (_, response) => {
    if (!server.listening) response.setHeader("connection", "close");
  });
});
