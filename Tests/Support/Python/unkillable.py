"""Keeps a process from ending, as a hung disk does, until this script is killed: unkillable.py PROCESS

The process stops at its next signal or at its exit, and waits for its tracer; see PTRACE_O_TRACEEXIT in ptrace(2).
"""
import ctypes, os, signal, sys

PTRACE_SEIZE, PTRACE_O_TRACEEXIT = 0x4206, 0x40
if ctypes.CDLL(None, use_errno=True).ptrace(*map(ctypes.c_long, [PTRACE_SEIZE, int(sys.argv[1]), 0, PTRACE_O_TRACEEXIT])):
    sys.exit(os.strerror(ctypes.get_errno()))
print(sys.argv[1], "is traced", flush=True)
signal.pause()
