"""One module for each kind of outside program."""
