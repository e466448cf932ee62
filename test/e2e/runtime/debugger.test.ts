import assert from 'node:assert/strict'
import { once } from 'node:events'
import { test } from 'node:test'
import { eventually, freePort, p2p } from '../support/node-process.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

interface Debugger {
  send: (method: string, params?: object) => Promise<Record<string, unknown>>
  /** Resolves the next time the process pauses. */
  paused: () => Promise<void>
  /** IDs of the loaded scripts, by URL. */
  scripts: ReadonlyMap<string, string>
  close: () => void
}

/** Attaches over the Chrome DevTools Protocol, as an editor does. */
async function attach(port: number): Promise<Debugger> {
  const findTargets = async (): Promise<{ webSocketDebuggerUrl: string }[]> => {
    const answer = await fetch(`http://127.0.0.1:${port}/json/list`).catch(() => undefined)
    return answer ? ((await answer.json()) as { webSocketDebuggerUrl: string }[]) : []
  }
  const [target] = await eventually(findTargets, ({ length }) => length > 0)
  const socket = new WebSocket(target?.webSocketDebuggerUrl as string)
  await once(socket, 'open')
  const answers = new Map<number, (result: Record<string, unknown>) => void>()
  const scripts = new Map<string, string>()
  const pauses = new EventTarget()
  socket.addEventListener('message', ({ data }) => {
    const { id, result, method, params } = JSON.parse(data as string)
    if (id !== undefined) answers.get(id)?.(result)
    if (method === 'Debugger.scriptParsed') scripts.set(params.url, params.scriptId)
    if (method === 'Debugger.paused') pauses.dispatchEvent(new Event('paused'))
  })
  const send: Debugger['send'] = (method, params = {}) => {
    const id = answers.size + 1
    const answer = new Promise<Record<string, unknown>>((resolve) => answers.set(id, resolve))
    socket.send(JSON.stringify({ id, method, params }))
    return answer
  }
  await send('Debugger.enable')
  return { send, scripts, paused: async () => void (await once(pauses, 'paused')), close: () => socket.close() }
}

test('tests under a debugger pause after their files load, in time to set a breakpoint', async (t) => {
  const cwd = temporaryDirectory(t, 'p2p-debugger-')
  assert.equal((await p2p(['init', 'shop'], { cwd })).code, 0)
  const port = await freePort()
  const run = p2p(['test', 'shop', '--inspect', String(port)], { cwd })
  const { send, paused, scripts, close } = await attach(port)
  const beforeTests = paused()
  // Chrome sends this as soon as a user selects the target.
  await send('Runtime.runIfWaitingForDebugger')
  await beforeTests
  const [url, scriptId] = [...scripts].find(([each]) => each.endsWith('/shop/main.ts')) ?? []
  assert.ok(url, 'the service can be found in the debugger')
  const { scriptSource } = await send('Debugger.getScriptSource', { scriptId })
  const lineNumber = (scriptSource as string).split('\n').findIndex((line) => line.includes('return { greeting'))
  await send('Debugger.setBreakpointByUrl', { url, lineNumber })
  const atBreakpoint = paused()
  await send('Debugger.resume')
  await atBreakpoint
  await send('Debugger.disable')
  close()
  const { code, stdout } = await run
  assert.equal(code, 0, stdout)
  assert.match(stdout, /pass 2/)
})
