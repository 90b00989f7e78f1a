"""Changes a server's configuration by the names of its settings, whichever group has them."""

from dataclasses import fields, replace
from typing import Any

from pgregent.member.server.server_config import ServerConfig

_GROUPS = ("access", "bootstrap", "cloning", "limits", "slots", "subscriptions")


def config_with(config: ServerConfig, **settings: Any) -> ServerConfig:
    """Return a copy with these fields of the configuration, or of its groups."""
    for name in _GROUPS:
        group = settings.get(name, getattr(config, name))
        own = {one.name: settings.pop(one.name) for one in fields(group) if one.name in settings}
        if own:
            settings[name] = replace(group, **own)
    return replace(config, **settings)
