/** The symptom of a path that silently drops large packets. */
export const MTU_SYMPTOM = 'small packets arrive, but the TLS handshake timed out, which suggests an MTU problem'

export const MTU_REMEDY =
  'lower the MTU on both machines (ip link set dev INTERFACE mtu 1280), or allow ICMP "fragmentation needed" messages'
