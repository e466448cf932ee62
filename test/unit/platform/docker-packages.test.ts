/* Asks the real apt, with a temporary directory as its root. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { test, type TestContext } from 'node:test'
import { watchDockerPackages } from '../../../src/platform/index.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

const skip = !existsSync('/usr/bin/apt-cache') && 'no apt'

type Versions = Record<string, string>

function createMachine(t: TestContext) {
  const root = temporaryDirectory(t)
  const env = { PATH: '/usr/bin:/bin', APT_CONFIG: join(root, 'apt.conf'), LANGUAGE: 'de' }
  const write = (path: string, text: string): void => {
    mkdirSync(dirname(join(root, path)), { recursive: true })
    writeFileSync(join(root, path), text)
  }
  const stanzas = (versions: Versions, more: string): string =>
    Object.entries(versions)
      .map(([name, version]) => `Package: ${name}\nVersion: ${version}\nArchitecture: all\n${more}\n`)
      .join('\n')

  write('apt.conf', `Dir "${root}"; Dir::State::status "${root}/var/lib/dpkg/status"; APT::Sandbox::User "root";`)
  write('etc/apt/sources.list', `deb [trusted=yes] copy:${root}/repository ./\n`)
  for (const path of ['var/lib/apt/lists/partial', 'var/cache/apt', 'etc/apt/apt.conf.d', 'etc/apt/preferences.d'])
    mkdirSync(join(root, path), { recursive: true })

  return {
    write,
    check: watchDockerPackages(root, env),
    apt: (...args: string[]): string => execFileSync('apt-get', args, { env, encoding: 'utf8', stdio: 'pipe' }),
    offer: (versions: Versions): void => write('repository/Packages', stanzas(versions, 'Filename: x.deb\nSize: 1')),
    install: (versions: Versions): void => {
      write('var/lib/dpkg/status', stanzas(versions, 'Status: install ok installed'))
      for (const name of Object.keys(versions)) write(`var/lib/dpkg/info/${name}.list`, '')
    },
  }
}

test("lists those of Docker's packages that apt would upgrade", { skip }, async (t) => {
  const { check, apt, offer, install } = createMachine(t)
  const installed = { 'docker.io': '26.1.5+dfsg1-9', containerd: '1.7.24~ds1-6', 'moby-cli': '2', curl: '1' }
  install(installed)
  assert.equal(await check(), undefined)

  const newer = { 'docker.io': '26.1.5+dfsg1-9+deb13u1', containerd: '1:1.0' }
  offer({ ...newer, 'moby-cli': '2~rc1', 'docker-ce': '5:29.10.1', curl: '2' })
  apt('update')
  const upgrades = apt('--simulate', 'upgrade').matchAll(/^Inst (?!curl)(\S+) \[(\S+)\] \((\S+)/gm)
  const expected = Array.from(upgrades, ([, name, old, available]) => ({ name, installed: old, available }))
  assert.equal(expected.length, 2)
  assert.deepEqual(new Set((await check())?.packages), new Set(expected))

  install({ ...installed, ...newer })
  assert.equal(await check(), undefined)
})

test('reports a failure of apt, but only on a machine with Docker', { skip }, async (t) => {
  const { check, write, install } = createMachine(t)
  write('etc/apt/sources.list', 'nonsense\n')
  install({ curl: '1' })
  assert.equal(await check(), undefined)

  install({ 'docker.io': '1' })
  assert.match((await check())?.failure ?? '', /^apt-cache failed: .*sources\.list/)
})
