"""Topics as tables: the calls about keys, and the local table."""
