"""Formats sizes for messages."""


def format_size(size: int) -> str:
    """Format a size in PostgreSQL's units, rounded as in `pgregent list` and on the web page."""
    return f"{size / (1 << 30):.1f} GB" if size >= 1 << 30 else f"{size / (1 << 20):.0f} MB"
