import contextlib, time
from store import Lease, call

# The lock is released when its lease ends.
@contextlib.contextmanager
def lock(name):
    with Lease() as lease:
        answer = {"status": "waiting"}
        while answer["status"] == "waiting":
            answer = call("locks/acquire", name=name, lease=lease.id, request=1)
        yield answer["token"], lease

if __name__ == "__main__":
    with lock("report") as (token, lease):
        for page in (1, 2, 3):
            lease.check()
            print("writing page", page, "with the token", token, flush=True)
            time.sleep(0.5)
