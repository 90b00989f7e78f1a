"""Serves an agent's web page and its data. The entry point is `site.Site`."""
