/* This kernel has no AppArmor. The server only claims Ubuntu's restrictions, and its unit's own settings make the overlay fail. */
import assert from 'node:assert/strict'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import type { DoctorFinding } from '../../../src/machines/client/doctor/finding.ts'
import { USERNS_LAUNCHER } from '../../../src/runtime/index.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { eventually } from '../support/node-process.ts'
import { lacksServers, setupOf, shopOwner } from '../support/server-shop.ts'
import { bootServers, type Server, writeOn } from '../support/ssh-servers.ts'

const P2P = '/usr/local/bin/p2p'
const LAUNCHED = 'var/lib/p2p-core/state/launched'
const DROP_IN = 'etc/systemd/system/p2p.service.d/test.conf'

const CLAIM_RESTRICTIONS = `mkdir -p /run/kernel-settings /etc/apparmor.d/abi
  cp -r /proc/sys/kernel/. /run/kernel-settings 2>/dev/null || :
  for name in userns unconfined; do echo 1 >/run/kernel-settings/apparmor_restrict_unprivileged_$name; done
  mount --bind /run/kernel-settings /proc/sys/kernel
  touch /etc/apparmor.d/abi/4.0`

/** Installs version 1 of a package named docker.io, edits its config file, and offers version 2, which changes that file too. */
const OFFER_DOCKER = `cd /srv/repository
  for version in 1 2; do
    mkdir -p /tmp/docker/DEBIAN /tmp/docker/etc
    printf 'Package: docker.io\\nVersion: %s\\nArchitecture: all\\nMaintainer: Test <test@example.test>\\nDescription: Docker\\n' $version >/tmp/docker/DEBIAN/control
    echo /etc/docker.conf >/tmp/docker/DEBIAN/conffiles
    echo $version >/tmp/docker/etc/docker.conf
    dpkg-deb -Znone --build /tmp/docker docker-$version.deb
  done
  dpkg -i docker-1.deb
  echo edited >/etc/docker.conf
  { echo; cat /tmp/docker/DEBIAN/control; echo Filename: ./docker-2.deb; echo Size: $(stat -c %s docker-2.deb); echo SHA256: $(sha256sum <docker-2.deb | cut -c -64); } >>Packages
  apt-get update`

test('setup tries a machine as its node, and Docker is updated on request', { skip: lacksServers }, async (t) => {
  const { servers, laptop } = await bootServers(t, ['a'], { hasPackages: true })
  const [a] = servers as [Server]
  const { run } = shopOwner(laptop)
  const shell = (script: string): Promise<string> => a.must(['sh', '-ec', script])
  const overlay = async (): Promise<string> => {
    const { stdout } = await a.run([P2P, 'doctor', '--trials', '-o', 'json'])
    const finding = (JSON.parse(stdout) as DoctorFinding[]).find(({ check }) => check === 'Writable folders')
    return `${finding?.result}: ${finding?.detail ?? stdout}; ${finding?.remedy}`
  }

  await t.test('names an overlay that root could mount, but the service cannot', async () => {
    writeOn(a, DROP_IN, '[Service]\nRestrictNamespaces=~user\n')
    assert.match(await run(...setupOf(servers)), /On a, programs cannot write beside their code.* or unit, and restart/)
    await a.must(['unshare', '--user', '--mount', 'true'])

    await shell(CLAIM_RESTRICTIONS)
    assert.match(await overlay(), /^warning: .* AppArmor denies user namespaces .*; run "sudo p2p service install/)

    const { stdout } = await a.run([
      'setpriv',
      '--reuid=p2p',
      '--regid=p2p',
      '--init-groups',
      P2P,
      'doctor',
      '--trials',
    ])
    assert.match(stdout, /^warning +Trials .* were not tried/)
  })

  await t.test('gives an installed node the launcher, which no other user may run', async () => {
    await shell(`rm /${DROP_IN}; systemctl daemon-reload`)
    const said = await run(...setupOf(servers))
    assert.match(said, /update the systemd service/)
    assert.doesNotMatch(said, /cannot write|not sandboxed|not tried/)

    const launch = (user: string) =>
      a.run(['setpriv', `--reuid=${user}`, '--regid=p2p', '--clear-groups', 'env', USERNS_LAUNCHER, 'true'])
    assert.deepEqual([(await launch('p2p')).code, (await launch('ann')).code], [0, 126])
  })

  await t.test('creates its namespaces through the launcher', async () => {
    const launched = (): string => readFileSync(join(a.root, LAUNCHED), 'utf8')
    await shell(`sed -i '2i echo "$*" >>/${LAUNCHED}' ${USERNS_LAUNCHER}`)
    assert.match(await overlay(), /^ok/)
    assert.match(launched(), /^\S+\/unshare --map-current-user .* --mount /m)

    const manifest = { version: '1.0.0', exec: { command: 'sleep', args: ['4321'] } }
    await writeFolder(join(laptop.cwd, 'idle'), { 'manifest.json': JSON.stringify(manifest) })
    await run('deploy', 'idle', '--healthy-for', '1s')
    assert.match(launched(), /^\S+\/bwrap .* 4321$/m)
  })

  await t.test('reports an update of Docker, and its advice installs it', async () => {
    await shell(OFFER_DOCKER)
    const status = await eventually(
      () => run('status'),
      (text) => text.includes('needs an update'),
    )
    assert.match(status, /^Status +healthy$/m)
    assert.match(await run('outdated', '--cached'), /node a +runtime +docker\.io +manual +1 +2$/m)
    assert.match(await run('why', 'a'), /docker\.io\s2/)

    const advice = /^Docker +a needs an update: p2p (.*)$/m.exec(status)?.[1] ?? ''
    assert.match(await run(...advice.split(' '), '--yes'), /Rebooted: a/)
    assert.equal(await shell('dpkg-query -W docker.io; cat /etc/docker.conf'), 'docker.io\t2\nedited\n')
    assert.doesNotMatch(await run('status'), /needs an update/)
  })

  await t.test('removes the profile and the launcher with the service', async () => {
    await a.must([P2P, 'service', 'uninstall', '--yes'])
    assert.equal(existsSync(join(a.root, 'etc/apparmor.d/p2p-core')), false)
    assert.equal((await a.run(['test', '-e', USERNS_LAUNCHER])).code, 1)
  })
})
