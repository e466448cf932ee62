# A physical backup fits only the platform that it was made on.
platform() { if ls /lib/ld-musl-* >/dev/null 2>&1; then echo "$(uname -m)-musl"; else echo "$(uname -m)-gnu"; fi; }
