# Three agents run HAProxy from the same file, which prefers the host b. This follows address-faults.sh.
is_preferred() { await 'has_address b && answers'; }
is_preferred
# shellcheck disable=SC2034
host=b
for fault in stop failed_link; do $fault; is_preferred; done
kill_guard
fails 1 cat /overlaps
