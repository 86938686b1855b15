"""Messages and stubs, generated from `proto/kelda/v1`. The comments there are the specification."""
