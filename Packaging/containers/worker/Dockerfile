# An ordinary image whose command runs under the lease "worker". Replace FROM and CMD with your own.
FROM busybox
COPY --from=localhost/holdfast /opt/holdfast/ /usr/local/bin/
# The health checks read the status file. The stop timeout is shorter than the grace period of 30 s, so the lease is released in time.
ENTRYPOINT ["holdfast", "lease", "run", "worker", "--status-file", "/dev/shm/status", "--stop-timeout", "20s", "--"]
# Some images set another signal, which is meant for their command. Pass that one to --stop-signal.
STOPSIGNAL SIGTERM
CMD ["sh", "-c", "while true; do echo working with token $HOLDFAST_TOKEN; sleep 10; done"]
