import assert from 'node:assert/strict'
import { test } from 'node:test'
import { codeOf } from '../../../src/base/errors.ts'
import { callApi } from '../../../src/client/session/api-client.ts'
import { signIn } from '../support/node-api.ts'
import { eventually, freePort, makeHome, startNode } from '../support/node-process.ts'

/** More revocations than fit in the coordinator's record. */
const OTHERS = 170

test('a worker rejects a revoked token however many others were revoked while it was online or offline', async (t) => {
  const home = makeHome(t)
  const port = await freePort()
  const at = { bind_address: '127.0.0.1' }
  const coordinator = startNode(
    t,
    home.config('coordinator-1', { ...at, port, coordinator_mode: true, rate_limit_enabled: false }),
  )
  const { url, operatorFile = '' } = await coordinator.ready()
  const workerFile = home.config('worker-1', {
    ...at,
    port: await freePort(),
    coordinator_addresses: [`127.0.0.1:${port}`],
  })
  let worker = startNode(t, workerFile)
  const { url: workerUrl } = await worker.ready()

  const refusal = async (login: { caCertificate: string; accessToken: string }): Promise<string | undefined> =>
    callApi({ ...login, url: workerUrl }, { method: 'GET', path: '/api/status' }).then(() => 'none', codeOf)
  const revoke = async (login: { caCertificate: string; accessToken: string }): Promise<void> => {
    await callApi({ ...login, url }, { method: 'POST', path: '/auth/revoke' })
  }
  const revokeOthers = async (): Promise<void> => {
    for (let i = 0; i < OTHERS; i++) await revoke(await signIn(url, operatorFile))
  }
  const isRefused = (code: string | undefined): boolean => code === 'P2P_AUTH_TOKEN_REVOKED'

  const first = await signIn(url, operatorFile)
  const second = await signIn(url, operatorFile)
  const good = await signIn(url, operatorFile)
  await eventually(
    () => refusal(first),
    (code) => code === 'none',
  )
  await revoke(first)
  await revokeOthers()
  await eventually(() => refusal(first), isRefused)

  await worker.stop()
  await revoke(second)
  await revokeOthers()
  worker = startNode(t, workerFile)
  await worker.ready()
  await eventually(() => refusal(second), isRefused)
  assert.ok(isRefused(await refusal(first)), 'it retains earlier revocations')
  assert.equal(await refusal(good), 'none')
})
