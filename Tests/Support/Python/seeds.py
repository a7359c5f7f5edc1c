"""The seed with which each random test begins. It is 1, unless HOLDFAST_SEED names another one."""
import os

SEED = int(os.environ.get("HOLDFAST_SEED", 1))
