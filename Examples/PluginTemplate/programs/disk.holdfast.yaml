# A plugin in another language. The agent runs it, restarts it, and logs its output.
disk: {command: python3 -u disk.py /, needs: [migration]}
