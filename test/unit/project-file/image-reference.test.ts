import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import type { CliContext } from '../../../src/client/context.ts'
import { parseImageReference } from '../../../src/builds/registry/image-reference.ts'
import { registryLogin } from '../../../src/builds/registry/registry-login.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

test('reads image names as Docker does', () => {
  const digest = `sha256:${'a'.repeat(64)}`
  const names = {
    postgres: 'docker.io library/postgres latest',
    'postgres:17.2-alpine': 'docker.io library/postgres 17.2-alpine',
    'gitea/gitea:1': 'docker.io gitea/gitea 1',
    'index.docker.io/redis': 'docker.io library/redis latest',
    'ghcr.io/a/b__c/d--e:V1': 'ghcr.io a/b__c/d--e V1',
    'localhost/app': 'localhost app latest',
    'Registry:5000/app': 'registry:5000 app latest',
    [`redis:7@${digest}`]: `docker.io library/redis ${digest}`,
  }
  for (const [name, expected] of Object.entries(names)) {
    const { host, repository, version } = parseImageReference(name)
    assert.equal(`${host} ${repository} ${version}`, expected)
  }
  for (const name of ['Redis', 'redis:', 'redis:-1', 'a//b', 'a/../b', 'a.b:99999/c', 'redis@7', 'https://a.b/c'])
    assert.throws(() => parseImageReference(name), { code: 'P2P_CLI_TOOL_FAILED' }, name)
})

test('finds the login for Docker Hub under its old URL in DOCKER_CONFIG, and gives it to no other registry', async (t) => {
  const workingDirectory = temporaryDirectory(t)
  const basic = btoa('ada:secret')
  mkdirSync(join(workingDirectory, 'own'))
  const config = { auths: { 'https://index.docker.io/v1/': { auth: basic } } }
  writeFileSync(join(workingDirectory, 'own/config.json'), JSON.stringify(config))
  const cli = { environment: { DOCKER_CONFIG: 'own' }, workingDirectory } as unknown as CliContext
  assert.deepEqual(await registryLogin(cli, 'docker.io', t.signal), { basic })
  assert.equal(await registryLogin(cli, 'docker.io.example', t.signal), undefined)
})

test("a push takes its login from the project's secret, never from a file", async (t) => {
  const workingDirectory = temporaryDirectory(t)
  const configOf = (auth: string): string => JSON.stringify({ auths: { 'registry.example': { auth } } })
  writeFileSync(join(workingDirectory, 'config.json'), configOf(btoa('node:secret')))
  const loginWith = (values: object) => {
    const cli = { environment: { DOCKER_CONFIG: '.' }, workingDirectory, pushVariables: { prefix: 'shop', values } }
    return registryLogin(cli as unknown as CliContext, 'registry.example', t.signal)
  }
  const basic = btoa('ada:secret')
  assert.deepEqual(await loginWith({ DOCKER_AUTH_CONFIG: configOf(basic) }), { basic })
  assert.equal(await loginWith({}), undefined)
})
