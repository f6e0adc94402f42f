// A unique and a secondary index, which one command keeps up to date.
// docs/guides/recipes.md explains it.

import { defineMachine, table } from "quorate";
import { testCluster } from "quorate/testing";

const people = defineMachine("people", {
  tables: { users: table(), byEmail: table(), byCity: table() },
  commands: {
    save({ users, byEmail, byCity }, id, user) {
      if ((byEmail.get(user.email) ?? id) !== id) throw new Error(`${user.email} is taken`);
      const old = users.get(id);
      if (old !== undefined) {
        byEmail.delete(old.email);
        byCity.delete(`${old.city}\0${id}`);
      }
      users.set(id, user);
      byEmail.set(user.email, id);
      byCity.set(`${user.city}\0${id}`, id);
    },
  },
  queries: {
    withEmail: ({ byEmail }, email) => byEmail.get(email),
    inCity: ({ byCity }, city, after) => byCity.range({ prefix: `${city}\0`, after }),
  },
});

const db = await testCluster({ machines: [people] });
const { save, withEmail, inCity } = db.use(people);
await save("1", { email: "ann@example.com", city: "Oslo" });
await save("2", { email: "bob@example.com", city: "Oslo" });
await save("3", { email: "ann@example.com", city: "Rome" }).catch(({ message }) =>
  console.log(message),
);
await save("1", { email: "ann@example.org", city: "Oslofjord" });
await save("3", { email: "ann@example.com", city: "Oslo" });
console.log("ann@example.com now belongs to", await withEmail("ann@example.com"));
console.log("in Oslo:", (await inCity("Oslo")).entries.map(({ value }) => value).join());
await db.close();
