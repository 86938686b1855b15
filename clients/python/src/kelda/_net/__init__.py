"""Connections, calls and streams."""
