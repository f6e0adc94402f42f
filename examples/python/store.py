import contextlib, http.client, json, logging, os, random, socket, threading, time
from urllib.request import Request, urlopen

URLS = os.getenv("QUORATE_URLS", "http://127.0.0.1:7180").split(",")
HEADERS = {"Content-Type": "application/json", "Authorization": "Bearer " + os.getenv("QUORATE_HTTP_TOKEN", "")}
TTL = int(os.getenv("QUORATE_LEASE_SECONDS", "15"))

class Lost(Exception): """The lease has ended, and with it its locks and jobs."""

# Repeats the request until it has an answer, so use it only for calls that are safe to repeat.
def call(route, timeout=12, **fields):
    while True:
        request = Request(f"{random.choice(URLS)}/v1/{route}", json.dumps(fields).encode(), HEADERS)
        try:
            return json.load(urlopen(request, timeout=timeout))
        except (OSError, http.client.HTTPException) as error:
            status = getattr(error, "code", None)
            if status not in (None, 408, 429, 502, 503, 504):
                raise (Lost if status == 410 else RuntimeError)(error.read().decode()) from None
            logging.warning("%s: %s", request.full_url, error)
            time.sleep(0.2)

class Lease:
    def __enter__(self):
        self.renewed = time.monotonic()
        self.id = call("leases/grant", ttlMs=TTL * 1000, holder=f"{socket.gethostname()} {os.getpid()}")["lease"]
        threading.Thread(target=self.renew, daemon=True).start()
        return self

    def __exit__(self, *_):
        call("leases/release", lease=self.id)

    def check(self):
        if time.monotonic() > self.renewed + 0.9 * TTL: raise Lost("the lease was not renewed in time")

    def renew(self):
        with contextlib.suppress(Lost):
            while True:
                time.sleep(max(0, self.renewed + TTL / 3 - time.monotonic()))
                sent = time.monotonic()
                call("leases/renew", timeout=TTL / 6, lease=self.id)
                self.check()
                self.renewed = sent
        self.renewed = float("-inf")
