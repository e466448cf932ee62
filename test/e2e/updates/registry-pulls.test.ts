/* Counts the manifests that the leader's checks download from a real registry. Docker Hub counts each as a pull. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { createServer, request } from 'node:http'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { createExternalHosts, systemClock as clock } from '../../../src/platform/index.ts'
import { askRegistry, type RegistryQuestion } from '../../../src/updates/coordinator/ask-registry.ts'
import { type CheckNeeds, UpdateChecks } from '../../../src/updates/coordinator/update-checks.ts'
import { freePort } from '../../support/free-port.ts'
import { MemoryStore } from '../../support/memory-store.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { isLeftOut } from '../support/left-out.ts'
import { pushImage, pushIndex, startRegistry, takeManifestDownloads } from '../support/registry.ts'

const HTPASSWD = 'ada:$2a$04$abcdefghijklmnopqrstuuinwY/tkBVrn3xrxQI/TgnMHhkvl85RW'

type Quirk = 'sends no digest' | 'refuses HEAD' | 'redirects'

/** Serves a registry under another address, as a different product would. */
async function startMirror(t: TestContext, registry: string, quirk: Quirk): Promise<string> {
  const server = createServer(({ method, url, headers }, response) => {
    const target = `http://${registry}${url}`
    if (quirk === 'redirects') return void response.writeHead(307, { location: target }).end()
    if (quirk === 'refuses HEAD' && method === 'HEAD') return void response.writeHead(405).end()

    request(target, { method, headers, agent: false }, (original) => {
      delete original.headers['docker-content-digest']
      original.pipe(response.writeHead(original.statusCode ?? 502, original.headers))
    }).end()
  })
  const port = await freePort()
  await once(server.listen(port, '127.0.0.1'), 'listening')
  t.after(() => server.close().closeAllConnections())
  return `127.0.0.1:${port}`
}

test('a check downloads only the manifests that have changed', { skip: isLeftOut('docker-registry') }, async (t) => {
  const directory = temporaryDirectory(t)
  const accessLog = join(directory, 'access.log')
  const registry = await startRegistry(t, directory, { accessLog })
  const external = createExternalHosts(() => [])
  const logins = new Map<string, string>()
  const needs: CheckNeeds = {
    clock,
    store: new MemoryStore(),
    loginsOf: (project) => logins.get(project),
    askRegistry: (question, signal) => askRegistry({ clock, external }, question, signal),
    lookUpNodejsVersions: () => assert.fail(),
  }

  /** Points the tag at an index with these builds. */
  async function publish(builds: { amd64: number; arm64: number }): Promise<void> {
    const push = (architecture: keyof typeof builds) => {
      const config = { os: 'linux', architecture, config: { Env: [`APP_VERSION=${builds[architecture]}`] } }
      return pushImage(`${registry}/app`, undefined, { config, layers: [] })
    }
    await pushIndex(`${registry}/app`, '1', { 'linux/amd64': await push('amd64'), 'linux/arm64': await push('arm64') })
  }

  /** Checks as a new leader, which has only the stored answers. @returns the build or the failure, and the number of downloads */
  async function check(host: string, { project = 'shop', platform = 'linux/amd64', leader = needs } = {}) {
    const checks = new UpdateChecks(leader)
    const image = { project, platform, name: `${host}/app:1` }
    await checks.load()
    await checks.checkImages([image], true, t.signal)

    const answer = checks.image(image)
    const result = 'found' in answer ? Number(answer.found.versions['APP_VERSION']) : answer.failure
    return [result, takeManifestDownloads(accessLog).length]
  }

  await t.test('of an index for several platforms', async () => {
    await publish({ amd64: 1, arm64: 2 })
    assert.deepEqual(await check(registry), [1, 2])
    assert.deepEqual(await check(registry, { platform: 'linux/arm64' }), [2, 2])
    assert.deepEqual(await check(registry), [1, 0])

    await publish({ amd64: 1, arm64: 3 })
    assert.deepEqual(await check(registry), [1, 1])
    assert.deepEqual(await check(registry), [1, 0])
    assert.deepEqual(await check(registry, { platform: 'linux/arm64' }), [3, 2])
  })

  await t.test('after a stored answer without digests', async () => {
    const withoutDigests = async (question: RegistryQuestion, signal: AbortSignal) => {
      const { digests: _digests, ...answer } = await needs.askRegistry(question, signal)
      return answer
    }
    await publish({ amd64: 4, arm64: 4 })
    await check(registry, { leader: { ...needs, askRegistry: withoutDigests } })

    assert.deepEqual(await check(registry), [4, 2])
    assert.deepEqual(await check(registry), [4, 0])
  })

  const downloadsIfUnchanged: [Quirk, number][] = [
    ['sends no digest', 1],
    ['refuses HEAD', 1],
    ['redirects', 0],
  ]
  for (const [quirk, downloads] of downloadsIfUnchanged) {
    await t.test(`from a registry that ${quirk}`, async (t) => {
      const mirror = await startMirror(t, registry, quirk)
      await publish({ amd64: 5, arm64: 5 })
      assert.deepEqual(await check(mirror), [5, 2])
      assert.deepEqual(await check(mirror), [5, downloads])

      await publish({ amd64: 6, arm64: 5 })
      assert.deepEqual(await check(mirror), [6, 2])
    })
  }

  await t.test('and a stored digest does not replace a login', async (t) => {
    const path = join(directory, 'htpasswd')
    writeFileSync(path, HTPASSWD)
    const settings = { auth: { htpasswd: { realm: 'test', path } } }
    const guarded = await startRegistry(t, directory, { accessLog, settings })
    const loginWith = (password: string) => JSON.stringify({ auths: { [guarded]: { auth: btoa(`ada:${password}`) } } })

    await publish({ amd64: 7, arm64: 7 })
    logins.set('shop', loginWith('sesame'))
    assert.deepEqual(await check(guarded), [7, 2])
    assert.deepEqual(await check(guarded), [7, 0])
    assert.match(String(await check(guarded, { project: 'blog' })), /needs a login/)

    logins.set('shop', loginWith('wrong'))
    assert.match(String(await check(guarded)), /your login may not read it/)
  })
})
