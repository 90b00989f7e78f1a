"""Puts this folder on the import path, because the models import each other by file name."""

import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parent))
