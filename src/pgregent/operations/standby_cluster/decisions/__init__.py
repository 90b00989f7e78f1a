"""Pure decisions about a standby cluster and its upstream."""
