"""Reads code from the guides, so that the tests run what users copy."""

import re
from pathlib import Path


def code_block(heading, language="python", page="docs/leases/recipes.md"):
    """Returns the first block in `language` of the section `heading`."""
    text = (Path(__file__).parents[3] / page).read_text()
    section = text.split(f"\n## {heading}\n")[1].split("\n## ")[0]
    return re.search(f"```{language}\n(.*?)```", section, re.DOTALL)[1]
