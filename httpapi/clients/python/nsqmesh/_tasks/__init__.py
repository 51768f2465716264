"""Named tasks. `Tasks` and Django's backend share the message, the results, the broker and the attempt."""
