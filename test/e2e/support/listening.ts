import { execFileSync } from 'node:child_process'

/** Lists the TCP and UDP sockets of this network namespace that listen beyond loopback, as `ADDRESS:PORT`. */
export function exposedSockets(): string[] {
  const lines = execFileSync('ss', ['-Hltnu'], { encoding: 'utf8' }).split('\n')
  const sockets = lines.flatMap((line) => line.split(/\s+/)[4] ?? [])
  return sockets.filter((socket) => !/^(127\.|\[::1\])/.test(socket)).sort()
}
