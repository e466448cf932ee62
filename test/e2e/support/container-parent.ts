/*
 * A process that runs one container until it is killed, and prints a line once the container is running. Its arguments are the engine's socket,
 * the state directory, and optionally the length of a singleton lease in milliseconds, which is renewed while the process runs.
 */
import { uptime } from 'node:os'
import type { RunLease } from '../../../src/runtime/index.ts'
import { startContainerNode } from './container-node.ts'
import { busyboxImage } from './engine.ts'

const [socketPath = '', state = '', leaseMs] = process.argv.slice(2)
const lease: RunLease = {
  isHeld: () => true,
  killAtMs: () => uptime() * 1_000 + Number(leaseMs),
  onChange(listener) {
    const timer = setInterval(listener, 100)
    return () => clearInterval(timer)
  },
}
const node = await startContainerNode({ after: () => {} }, socketPath, state)
const image = await busyboxImage({
  Cmd: ['sh', '-c', 'trap "touch /data/stopped; exit" USR1; touch /data/up; sleep 1000 & wait'],
  StopSignal: 'SIGUSR1',
})
const manifest = {
  container: { volumes: { '/data': 'files' } },
  health: { kind: 'script', command: 'ls', args: ['/data/up'], timeoutMs: 60_000 },
}
await node.host.deploy(node.specOf(image, manifest, leaseMs === undefined ? {} : { lease }))
console.log('running')
