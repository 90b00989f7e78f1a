"""The pure functions that compare two servers, and word the result."""
