"""The list of scenarios."""

from typing import Awaitable, Callable, NamedTuple, Optional

Play = Callable[..., Awaitable[None]]


class Scenario(NamedTuple):
    play: Callable
    cluster: Optional[str]
    slow: bool
    waits: bool
    alone: bool
    rated: bool


SCENARIOS = {}


def scenario(
    cluster: Optional[str] = "calm", slow: bool = False, waits: bool = False, alone: bool = False, rated: bool = False
) -> Callable[[Play], Play]:
    """Scenarios share the `calm` cluster, and take turns with the `doomed` one, whose nodes they may kill. Slow ones start first.

    The `secure` cluster has TLS, tokens and grants. A scenario that mostly `waits` takes no turn from those that work.
    One that needs quick answers of the runner plays `alone`, after the others. Those that are `rated` by how well they
    fill a link play together after the others, since a busy processor would leave the link idle.
    """

    def register(play):
        SCENARIOS[play.__name__.replace("_", "-")] = Scenario(play, cluster, slow, waits, alone, rated)
        return play

    return register
