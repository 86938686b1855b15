"""LOG mode: when to call `on_assign` and `on_revoke`."""

from collections.abc import Collection
from dataclasses import replace

from kelda._member.backlog import Place
from kelda._member.call import Call, Partition
from kelda._member.partitions import Partitions


class Callbacks:
    """Compares the partitions that the program knows of with those of its member."""

    def __init__(self) -> None:
        self.told: dict[Place, Partition] = {}
        self.is_running = False

    def start(self, partitions: Partitions, running: Collection[Call], *, is_stopped: bool) -> Call | None:
        """Returns the next callback. That of a revoke waits for the handler of its partition."""
        if not (partitions.has_changed or is_stopped):
            return None
        epochs = {} if is_stopped else partitions.epochs()
        gone = {place: it for place, it in self.told.items() if epochs.get(place) != it.epoch}
        busy = {call.jobs[0].place for call in running}
        revoked = tuple(
            replace(it, is_lost=not partitions.owns(place, it.epoch))
            for place, it in gone.items()
            if place not in busy
        )
        assigned = tuple(
            Partition(*place, epoch) for place, epoch in epochs.items() if place not in self.told
        )
        if not (revoked or assigned):
            partitions.has_changed = bool(gone)
            return None
        self.is_running = True
        if revoked:
            return Call([], revoked=revoked)
        # Already now, so that a revoke during the callback waits for its own.
        self.told.update({(it.topic, it.partition): it for it in assigned})
        return Call([], assigned=assigned)

    def finish(self, call: Call) -> None:
        """Notes that the program knows of a change."""
        self.is_running = False
        for it in call.revoked:
            del self.told[it.topic, it.partition]
