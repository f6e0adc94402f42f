"""One of the Python processes of the kill loop. It uses the programs of the guide, and ends when its parent disconnects."""

import contextlib, json, logging, os, sys, threading, time
from urllib.error import HTTPError
from urllib.parse import urlencode
from urllib.request import Request, urlopen

from lock import lock
from store import Lost, call
from worker import work

OPTIONS = json.loads(sys.argv[1])
# The IPC channel of Node. Each message is a line of JSON.
CHANNEL = int(os.environ["NODE_CHANNEL_FD"])
# Time in seconds between reading and writing the counter.
THINKING = 0.1


def ask(method, path, **query):
    query = urlencode({"application": OPTIONS["application"], **query})
    return urlopen(Request(f"{OPTIONS['server']}/{path}?{query}", method=method)).read()


def run_job(job):
    ask("GET", "mail")
    return [{"type": "increment", "key": f"done/mail/{job['data']['order']}"}]


def count():
    """Increments the counter. It checks its lease only at first, so only the file can prevent a late write."""
    while True:
        with contextlib.suppress(Lost), lock("counter") as (token, lease):
            checked = time.monotonic()
            lease.check()
            try:
                value = int(ask("GET", "counter", token=token))
                time.sleep(THINKING)
                ask("PUT", "counter", token=token, text=value + 1)
            except HTTPError as outdated:
                if float(outdated.read()) / 1000 > time.monotonic() - checked:
                    sys.exit(f"the token {token} passed the check when another process already had the lock")


def watch():
    """Keeps a copy of a prefix, and reports it after each event."""
    copy, position = {}, {}
    with open(CHANNEL, "w", closefd=False) as parent:
        while True:
            event = call("watch/next", prefix="copy/", **position)
            position = {"after": event["after"]}
            if event["type"] == "state":
                copy = {}
            for change in event["changes"]:
                if change["type"] == "put":
                    copy[change["key"]] = change["value"]
                else:
                    del copy[change["key"]]
            print(json.dumps({"index": event["index"], "copy": copy}), file=parent, flush=True)


def end_with_parent():
    with contextlib.suppress(ConnectionError):
        while os.read(CHANNEL, 1024):
            pass
    os._exit(0)


logging.disable(logging.WARNING)
threading.Thread(target=end_with_parent, daemon=True).start()
with contextlib.suppress(BrokenPipeError):
    {"work": lambda: work("mail", run_job), "count": count, "watch": watch}[OPTIONS["task"]]()
