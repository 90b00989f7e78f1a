"""Holds the SQL statements that need a member's settings or its saved state."""
