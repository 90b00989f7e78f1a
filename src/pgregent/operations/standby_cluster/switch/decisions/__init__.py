"""The pure decisions of a planned switch: whether it may begin, and its next step."""
