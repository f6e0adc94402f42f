import { Inject, Module } from "@nestjs/common";
import { embed, type Embedded } from "quorate";
import { mail } from "./shop";

export const DB = Symbol("db");

@Module({
  providers: [{ provide: DB, useFactory: () => embed({ modules: require.resolve("./shop") }) }],
  exports: [DB],
})
export class DbModule {
  constructor(@Inject(DB) private readonly db: Embedded) {}

  onApplicationBootstrap() {
    void this.db.queue(mail).work(({ data }) => console.log(`mail to ${data.user}: ${data.seat} is yours`));
    void this.db.cron("report", "0 7 * * *", () => console.log("daily report"));
  }

  // Nest calls this after it has closed the HTTP server.
  onApplicationShutdown() {
    return this.db.close();
  }
}
