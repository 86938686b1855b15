"""A member of a consumer group, whose handlers a scenario directs."""

import itertools

from checks import PATIENCE_MS, require, short, until
from records import value, values

_moments = itertools.count()


class Job:
    """One run of a handler. `start` and `end` order it among the jobs of all members."""

    def __init__(self, driver, event):
        self.driver, self.number = driver, event["job"]
        self.record, self.attempt, self.value = event["record"], event["attempt"], value(event["record"])
        self.values = values(event.get("records") or [self.record])
        self.epoch, self.last_cause, self.stopped = event.get("epoch"), event.get("last_cause"), False
        self.start, self.end, self.outcome = next(_moments), None, None

    def finish(self, outcome="ack", **options):
        self.end, self.outcome = next(_moments), outcome
        self.driver.ask("finish", job=self.number, outcome=outcome, **options)


def ack(_job):
    return "ack"


def hold(_job):
    return None


class Member:
    """`decide` returns the outcome of a job, or None to let its handler run on."""

    def __init__(self, driver, topic, mode, decide=ack, group=None, **options):
        self.driver, self.decide, self.jobs = driver, decide, []
        self.name, self.group = driver.name("member"), group or f"{topic}-{mode}"
        self.callbacks = {"assigned": [], "revoked": []}
        # A busy machine must not end a session.
        options.setdefault("session_timeout_ms", PATIENCE_MS)
        self.request = driver.ask("member", self._on_event, name=self.name, group=self.group, topic=topic, mode=mode, **options)

    def _on_event(self, event):
        if event["event"] == "job":
            self._on_job(event)
        elif event["event"] == "stop":
            for job in self.running:
                job.stopped |= job.number == event["job"]
        else:
            self.callbacks[event["event"]] += event["partitions"]

    def _on_job(self, event):
        job = Job(self.driver, event)
        self.jobs.append(job)
        if outcome := self.decide(job):
            job.finish(outcome)

    @property
    def values(self):
        return [job.value for job in self.jobs]

    @property
    def running(self):
        return [job for job in self.jobs if job.end is None]

    def release(self):
        """Acks the running jobs and all later ones."""
        self.decide = ack
        for job in self.running:
            job.finish()

    async def until(self, what, condition):
        def met():
            require(not self.request.done, f"the member ended before {what}: {short(self.request.message)}")
            return condition()

        await until(what, met)

    async def until_jobs(self, count):
        await self.until(f"the member has started {count} handlers", lambda: len(self.jobs) >= count)

    async def close(self):
        await self.driver.call("close", name=self.name)
        await self.request.ok()


def lanes(members, field):
    """The jobs of each partition or key, in order. Only one of a lane may run at a time."""
    found = {}
    for job in sorted((job for member in members for job in member.jobs), key=lambda job: job.start):
        lane = found.setdefault(job.record[field], [])
        if lane:
            free = lane[-1].end is not None and lane[-1].end < job.start
            require(free, f"the handlers of {lane[-1].value} and {job.value} ran at once, with one {field}")
        lane.append(job)
    return found
