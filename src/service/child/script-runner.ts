/* Runs a script in the process of `p2p exec --script`. It ends as under plain Node.js: when it has nothing left to wait for. */
import { Socket } from 'node:net'
import { json } from 'node:stream/consumers'
import { inspect } from 'node:util'
import type { Random } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'
import { sourceOfDefinition } from '../definition/loaded-service.ts'
import { defineService } from '../sdk/define-service.ts'
import type { ServiceRuntime } from '../sdk/service-runtime.ts'
import { SCRIPT_RUNTIME } from '../sdk/symbols.ts'
import { ChildChannel } from './child-channel.ts'
import type { LoadRequest } from './child-message.ts'
import { ChildRuntime } from './child-runtime.ts'
import { importScript, type ScriptFile } from './import-script.ts'
import { closeWithSocket, socketPipe } from './socket-pipe.ts'

const LINK_FD = 3
const SOURCE_FD = 4

interface ScriptRunnerNeeds {
  clock: Clock
  random: Random
}

/** @throws any error of the script */
export async function runScript(needs: ScriptRunnerNeeds): Promise<void> {
  const [script, { runtime, request }] = await Promise.all([
    json(new Socket({ fd: SOURCE_FD, readable: true, writable: false })) as Promise<ScriptFile>,
    connect(needs),
  ])

  // Node.js would first quote the line that threw, which for an error of the SDK is a whole minified file.
  process.on('uncaughtException', (error) => {
    if (process.listenerCount('uncaughtException') > 1) return
    process.stderr.write(`${inspect(error)}\n`)
    process.exit(1)
  })

  Object.assign(globalThis, { [SCRIPT_RUNTIME]: runtime })
  await importScript(script, request)
}

/** Starts a service without methods. Once that runs, its link keeps the process alive only during calls. */
function connect(needs: ScriptRunnerNeeds): Promise<{ runtime: ServiceRuntime; request: LoadRequest }> {
  const started = Promise.withResolvers<{ runtime: ServiceRuntime; request: LoadRequest }>()
  const socket = new Socket({ fd: LINK_FD, readable: true, writable: true })
  let hasStarted = false
  const holdDuringCalls = (): void =>
    void setImmediate(() => (hasStarted && host.callsInFlight === 0 ? socket.unref() : socket.ref()))

  const host: ChildRuntime = new ChildRuntime({
    ...needs,
    async load(request) {
      const initialize = (runtime: ServiceRuntime): void => {
        hasStarted = true
        started.resolve({ runtime, request })
      }
      const name = request.manifest.name as string
      return sourceOfDefinition(defineService({ name, description: 'A script', methods: {}, initialize }))
    },
    connect(handlers) {
      const pipe = socketPipe(socket)
      const write: typeof pipe.write = (bytes, done) => {
        pipe.write(bytes, done)
        holdDuringCalls()
      }
      const channel = new ChildChannel({ label: 'the node', pipe: { ...pipe, write }, ...handlers })
      socket.on('data', (bytes: Buffer) => {
        channel.receive(bytes)
        holdDuringCalls()
      })
      closeWithSocket(socket, channel)
      return channel
    },
    openWebLink() {
      throw new Error('a script handles no HTTP requests')
    },
    usage: () => ({ memoryBytes: 0, cpuMs: 0 }),
    exit: (code) => process.exit(code),
  })
  return started.promise
}
