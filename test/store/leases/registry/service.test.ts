import { expect, test } from "vitest";
import { Service, prefixOf } from "../../../../src/store/leases/client/service-registry.ts";

/** Returns a service with these loads by key. `random` returns the given numbers again and again. */
function serviceWith(loads: Readonly<Record<string, number>>, ...random: number[]): Service {
  const cache = Object.assign(new Map(Object.entries(loads)), { close: () => undefined });
  let at = 0;
  return new Service(cache, prefixOf("s"), () => random[at++ % random.length] ?? 0);
}

const LOADS = { "_service/s/a:1": 5, "_service/s/b:1": 2, "_service/s/c:1": 9 };

test("pick returns the less loaded of two random instances", () => {
  expect(serviceWith(LOADS, 0, 0).pick()).toEqual({ address: "b:1", load: 2 });
  expect(serviceWith(LOADS, 0, 0.9).pick()).toEqual({ address: "a:1", load: 5 });
  expect(serviceWith(LOADS, 0.9, 0).pick()).toEqual({ address: "a:1", load: 5 });
});

test("pick returns another instance than the excepted one, or none", () => {
  const service = serviceWith({ "_service/s/a:1": 5, "_service/s/b:1": 2 }, 0.5);
  const instance = service.pick();
  expect(instance?.address).toBe("b:1");
  expect(service.pick({ except: instance })?.address).toBe("a:1");
  expect(
    serviceWith({ "_service/s/a:1": 5 }, 0).pick({ except: { address: "a:1", load: 0 } }),
  ).toBe(undefined);
  expect(serviceWith({}, 0).pick()).toBeUndefined();
});

test("a service has no instances of another one whose name continues with a slash", () => {
  const service = serviceWith({ "_service/s/a:1": 5, "_service/s/t/b:1": 2 }, 0);
  expect([...service.instances]).toEqual([["a:1", { address: "a:1", load: 5 }]]);
});
