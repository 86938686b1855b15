from kelda._admin import Admin as AsyncAdmin
from kelda._schedules import Schedules as AsyncSchedules
from kelda.sync._portal import Face, Portal, blocking, iterating


class Schedules(Face[AsyncSchedules]):
    """The blocking face of `kelda.Schedules`."""

    put = blocking(AsyncSchedules.put)
    pause = blocking(AsyncSchedules.pause)
    delete = blocking(AsyncSchedules.delete)
    list = blocking(AsyncSchedules.list)


class Admin(Face[AsyncAdmin]):
    """The blocking face of `kelda.Admin`."""

    def __init__(self, portal: Portal, inner: AsyncAdmin) -> None:
        """@private"""  # noqa: D415
        super().__init__(portal, inner)
        self.schedules: Schedules = Schedules(portal, inner.schedules)
        """Manages repeating jobs."""

    create_topic = blocking(AsyncAdmin.create_topic)
    get_topic = blocking(AsyncAdmin.get_topic)
    list_topics = blocking(AsyncAdmin.list_topics)
    update_topic = blocking(AsyncAdmin.update_topic)
    delete_topic = blocking(AsyncAdmin.delete_topic)
    update_schema = blocking(AsyncAdmin.update_schema)
    get_schema = blocking(AsyncAdmin.get_schema)
    list_schema_versions = blocking(AsyncAdmin.list_schema_versions)
    delete_schema = blocking(AsyncAdmin.delete_schema)
    list_offsets = blocking(AsyncAdmin.list_offsets)
    delete_records = blocking(AsyncAdmin.delete_records)
    compact_topic = blocking(AsyncAdmin.compact_topic)
    describe_table = blocking(AsyncAdmin.describe_table)
    create_group = blocking(AsyncAdmin.create_group)
    list_groups = blocking(AsyncAdmin.list_groups)
    describe_group = blocking(AsyncAdmin.describe_group)
    update_group = blocking(AsyncAdmin.update_group)
    delete_group = blocking(AsyncAdmin.delete_group)
    reset_groups_partition = blocking(AsyncAdmin.reset_groups_partition)
    commit_offsets = blocking(AsyncAdmin.commit_offsets)
    fetch_offsets = blocking(AsyncAdmin.fetch_offsets)
    reset_offsets = blocking(AsyncAdmin.reset_offsets)
    cancel_scheduled = blocking(AsyncAdmin.cancel_scheduled)
    list_dead_letters = iterating(AsyncAdmin.list_dead_letters)
    peek_dead_letter = blocking(AsyncAdmin.peek_dead_letter)
    redrive_dead_letters = blocking(AsyncAdmin.redrive_dead_letters)
    retry_dead_letters = blocking(AsyncAdmin.retry_dead_letters)
    describe_record = blocking(AsyncAdmin.describe_record)
    preview_trim = blocking(AsyncAdmin.preview_trim)
    purge_dead_letters = blocking(AsyncAdmin.purge_dead_letters)
    set_quota = blocking(AsyncAdmin.set_quota)
    delete_quota = blocking(AsyncAdmin.delete_quota)
    list_quotas = blocking(AsyncAdmin.list_quotas)
    get_status = blocking(AsyncAdmin.get_status)
    list_nodes = blocking(AsyncAdmin.list_nodes)
    watch_cluster = iterating(AsyncAdmin.watch_cluster)
    get_assignment_plan = blocking(AsyncAdmin.get_assignment_plan)
    rebalance = blocking(AsyncAdmin.rebalance)
    drain_node = blocking(AsyncAdmin.drain_node)
    remove_node = blocking(AsyncAdmin.remove_node)
    transfer_leadership = blocking(AsyncAdmin.transfer_leadership)
