"""What agents, the entry point and commands all use. It knows neither a member nor PostgreSQL's
programs."""
