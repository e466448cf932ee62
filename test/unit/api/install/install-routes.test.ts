import assert from 'node:assert/strict'
import { once } from 'node:events'
import { get, type IncomingMessage } from 'node:http'
import { test } from 'node:test'
import { stubInstaller } from '../support/stub-installer.ts'
import { jsonBody, startStubNode } from '../support/stub-node.ts'

/** Sends a request with a custom Host header, which `fetch` does not allow. */
async function statusFor(url: string, host: string): Promise<number | undefined> {
  const [answer] = (await once(get(`${url}/install`, { headers: { host } }), 'response')) as [IncomingMessage]
  answer.resume()
  return answer.statusCode
}

test('the install script embeds the address it was fetched from, and accepts only a valid address', async () => {
  const scripts: string[] = []
  await using node = await startStubNode({
    machineInstaller: { ...stubInstaller, script: async (address) => String(scripts.push(address)) },
  })
  for (const host of ['10.0.0.1:8001', 'Coordinator.example', '[fd00::1]:8001']) {
    assert.equal(await statusFor(node.url, host), 200, host)
  }
  assert.deepEqual(scripts, ['10.0.0.1:8001', 'Coordinator.example:443', '[fd00::1]:8001'])
  for (const host of ["a'; reboot; '", 'a b', '$(id)']) assert.equal(await statusFor(node.url, host), 400, host)
  assert.equal(scripts.length, 3)
})

test('only a coordinator serves the release, with its content length', async () => {
  const init = jsonBody({ credential: 'a'.repeat(64) })
  await using node = await startStubNode({ machineInstaller: stubInstaller })
  const answer = await node.ask('/install/program', init)
  assert.equal(answer.headers.get('content-length'), '4')
  assert.equal(answer.text, 'tar!')
  assert.equal(answer.headers.get('p2p-sha256'), 'd'.repeat(64))
  const unknown = jsonBody({ credential: 'a'.repeat(64), architecture: '../x' })
  assert.equal((await node.ask('/install/program', unknown)).status, 400)
  assert.equal((await node.ask('/install/program', jsonBody({ credential: 'short' }))).status, 400)
  await using worker = await startStubNode({})
  assert.equal((await worker.ask('/install/program', init)).status, 403)
})
