"""Logs the free space of a file system once a minute."""

import shutil
import sys
import time

while True:
    free: int = shutil.disk_usage(sys.argv[1]).free
    print(f"{sys.argv[1]} has {free // 2**20} MiB free")
    time.sleep(60)
