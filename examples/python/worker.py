import contextlib, signal
from store import Lease, Lost, call

def expire(*_): raise TimeoutError("the job has taken too long")

def attempt(handler, job):
    try:
        signal.setitimer(signal.ITIMER_REAL, job.get("attemptTimeoutMs", 0) / 1000)
        return {"type": "done", "claim": job["claim"], "operations": handler(job) or []}
    except Exception as error:
        return {"type": "failed", "claim": job["claim"], "reason": repr(error)}
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)

def work(queue, handler):
    signal.signal(signal.SIGALRM, expire)
    while True:
        with contextlib.suppress(Lost), Lease() as lease:
            worker, answer = {"lease": lease.id, "request": 1}, {"after": 0}
            call("workers/start", queue=queue, **worker)
            while answer := call("workers/jobs", after=answer["after"], **worker):
                for job in answer["jobs"]:
                    call("workers/finish", ends=[attempt(handler, job)], **worker)

if __name__ == "__main__":
    work("mail", lambda job: [{"type": "increment", "key": f"mailed/{job['data']['order']}"}])
