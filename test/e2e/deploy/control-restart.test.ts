import assert from 'node:assert/strict'
import { once } from 'node:events'
import { join } from 'node:path'
import { test } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { jsonValue, put } from '../../../src/base/store/control-store.ts'
import { loadConfig } from '../../../src/config/index.ts'
import { Control } from '../../../src/node/control/control.ts'
import { runNode } from '../../../src/node/index.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { ask, callMethod, getJson, signIn } from '../support/node-api.ts'
import { freePort } from '../support/node-process.ts'

const RESTARTS = 100
const COLLECTIONS = 5

setFlagsFromString('--expose-gc')
const collectGarbage = runInNewContext('gc') as () => void

test('the control plane stops and starts 100 times without failing a call or leaving anything behind', async (t) => {
  const directory = temporaryDirectory(t, 'p2p-control-')
  const port = await freePort()
  const attach = t.mock.method(Control.prototype, 'attach')
  const events = new EventTarget()
  const end = new AbortController()
  const ready = once(events, 'ready')
  const errors: string[] = []
  const running = runNode({
    config: loadConfig({
      flags: {
        node_id: 'c1',
        coordinator_mode: true,
        port,
        bind_address: '127.0.0.1',
        state_directory: directory,
        rate_limit_enabled: false,
      },
    }),
    unlock: { kind: 'password', password: 'a password for this test' },
    joinToken: undefined,
    cannotRestart: 'it is a test',
    signal: end.signal,
    onEvent: ({ type }) => void events.dispatchEvent(new Event(type)),
    onLine: ({ level, message }) => void (level === 'ERROR' && errors.push(message)),
  })
  t.after(() => {
    end.abort(new Error('the test is over'))
    return running
  })
  await ready
  const control = attach.mock.calls[0]?.this as Control
  const url = `https://127.0.0.1:${port}`
  const api = { url, ...(await signIn(url, join(directory, 'operator.json'))) }

  let isRestarting = true
  let calls = 0
  const calling = (async () => {
    // oxlint-disable-next-line no-unmodified-loop-condition -- changed by the loop below
    for (; isRestarting; calls++) await callMethod(api, { method: 'system/list_services', timeoutMs: 30_000 })
  })()

  // Nearly every component of a term refers to its store or its CA, so a timer or listener that is left behind keeps one of them alive.
  const former: WeakRef<object>[] = []
  const restart = async (round: number): Promise<void> => {
    const { term, authority } = control
    assert.ok(term && authority)
    former.push(new WeakRef(term.store), new WeakRef(authority.ca))
    await control.stepDown()
    await assert.rejects(put(term.store, 'secrets/late', jsonValue('')), { code: 'P2P_CLUSTER_NO_LEADER' })
    if (round % 25 === 0)
      assert.equal((await ask(api, { method: 'GET', path: '/api/secrets' })).resume().statusCode, 503)
    await control.leadAsSoleCoordinator()
    if (round % 25 === 0) assert.deepEqual(await getJson(api, '/api/secrets'), { secrets: [] })
  }
  for (let round = 0; round < RESTARTS; round++) await restart(round)
  isRestarting = false
  await calling
  assert.ok(calls > 0)
  assert.deepEqual(errors, [])

  // V8 holds on to the objects of a function while it optimises that function in the background, so one collection may miss them.
  for (let round = 0; round < COLLECTIONS; round++) {
    await nextTurn()
    collectGarbage()
  }
  // The HTTP API's fast routes keep the components of the term in which the node started.
  const alive = former.flatMap((reference, index) => (reference.deref() ? Math.floor(index / 2) : []))
  assert.deepEqual(
    alive.filter((term) => term > 0),
    [],
  )
})
