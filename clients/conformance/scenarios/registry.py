"""The list of scenarios."""

from typing import Callable, NamedTuple, Optional


class Scenario(NamedTuple):
    play: Callable
    cluster: Optional[str]
    slow: bool


SCENARIOS = {}


def scenario(cluster="calm", slow=False):
    """Scenarios share the `calm` cluster, and take turns with the `doomed` one, whose nodes they may kill. Slow ones start first."""

    def register(play):
        SCENARIOS[play.__name__.replace("_", "-")] = Scenario(play, cluster, slow)
        return play

    return register
