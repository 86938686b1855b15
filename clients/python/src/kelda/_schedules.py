import builtins

from kelda._net.transport import Transport
from kelda._transaction import explained
from kelda.errors._base import require_type
from kelda.v1 import job_service_pb2 as jobs


class Schedules:
    """Manages schedules, each of which appends a job to its topic at every tick. See `Admin.schedules`."""

    def __init__(self, transport: Transport) -> None:
        """@private"""  # noqa: D415
        self._call = transport.call

    async def put(self, topic: str, name: str, config: jobs.ScheduleConfig) -> jobs.PutScheduleResponse:
        """Creates or replaces a schedule. Its ticks have the rights of this caller."""
        require_type(config, jobs.ScheduleConfig, "config")
        request = jobs.PutScheduleRequest(topic=topic, name=name, config=config)
        return await explained(self._call(lambda node: node.jobs.PutSchedule, request))

    async def pause(self, topic: str, name: str, *, resume: bool = False) -> jobs.Schedule:
        """Pauses or resumes a schedule."""
        request = jobs.PauseScheduleRequest(topic=topic, name=name, resume=resume)
        return (await explained(self._call(lambda node: node.jobs.PauseSchedule, request))).schedule

    async def delete(self, topic: str, name: str) -> None:
        """Deletes a schedule, but not its jobs. Not idempotent."""
        request = jobs.DeleteScheduleRequest(topic=topic, name=name)
        await explained(self._call(lambda node: node.jobs.DeleteSchedule, request, idempotent=False))

    async def list(self, topic: str = "") -> builtins.list[jobs.Schedule]:
        """Returns the schedules of one topic or all."""
        request = jobs.ListSchedulesRequest(topic=topic)
        found: list[jobs.Schedule] = []
        while True:
            page = await explained(self._call(lambda node: node.jobs.ListSchedules, request))
            found += page.schedules
            if not page.next_page_token:
                return found
            request.page_token = page.next_page_token
