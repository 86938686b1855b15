"""The member of a consumer group."""
