"""The environment variables that name a command's file. `--help` imports them."""

CONFIG_VARIABLE = "PGREGENT_CONFIG_FILE"
PATRONICTL_VARIABLE = "PATRONICTL_CONFIG_FILE"
