/* The README's commands on a server with cgroup v2, AppArmor, swap, ufw and a translated address. P2P_TEST_ROUNDS sets the power cuts per command. */
import { patiently } from '../support/server/virtual-server.ts'
import assert from 'node:assert/strict'
import { dirname } from 'node:path'
import { installedProgram, packProgram } from '../../../scripts/install-program.ts'
import { previousRelease, RELEASE_3_8 } from '../../../scripts/previous-release.ts'
import { PINNED_NODE } from '../../../src/base/pinned-node.ts'
import { VERSION } from '../../../src/base/version.ts'
import { p2p, p2pRunner } from '../../e2e/support/node-process.ts'
import { scenario } from '../support/define-scenario.ts'
import { Site } from '../support/server/site.ts'

const DEPLOY = ['deploy', 'shop']
const BRIDGE_RULE = 'allow in on br-+ to any port 61000:64999 proto tcp'

async function expectFinished(site: Site): Promise<void> {
  await site.expectWorking()
  assert.deepEqual(await site.doctor(), [])
  assert.match(await site.run(...site.setup), /Nothing to change/)
  assert.equal(
    await site.server.must('PATH=/opt/p2p-core/lib:$PATH; p2p --version; node --version; npm --version'),
    [VERSION, `v${PINNED_NODE.version}`, PINNED_NODE.npm].join('\n'),
  )
}

scenario('new-server', 'setup and deploy work on a rented server, through power cuts', (cleanup) =>
  Site.use(cleanup, async (site) => {
    const { server } = site
    await site.cutDuring(site.setup, [
      /rules to ufw/,
      /Uploading/,
      /Installing .*docker/,
      /Installing the service/,
      /is running/,
      /Gateways added/,
    ])
    await site.run(...site.setup)
    await site.cutDuring(
      DEPLOY,
      [/Uploading/, /\$ npm run build/, /RUN install/, /shop-db.*starting/, /shop-web.*starting/],
      () => patiently(async () => assert.doesNotMatch(await site.run('operations'), /running/)),
    )
    await site.run(...DEPLOY)
    await site.expectWorking()
    const groups = 'grep -l "populated 0" /sys/fs/cgroup/system.slice/p2p.service/*/cgroup.events || :'
    assert.equal(await server.must(groups), '', 'the builds leave no control group')
    await server.cutPower()
    await server.boot()
    await expectFinished(site)

    await server.must(`ufw delete ${BRIDGE_RULE}`)
    // The check may take longer than the command waits, and is then reported to the next one.
    await patiently(async () => {
      const { stdout: why } = await p2p(['why', 'shop-worker'], server.laptop)
      assert.ok(why.includes(`sudo ufw ${BRIDGE_RULE}`), why)
    })
    const [finding, ...others] = await site.doctor()
    assert.deepEqual([finding?.check, others], ['Firewall', []])
    assert.match((await p2p(['status'], server.laptop)).stdout, /shop-worker cannot reach/)
    await server.must(finding?.remedy?.replace(/^sudo /, '') ?? '')
    await site.expectWorking()

    assert.doesNotMatch(
      await site.visit('/grow').catch(String),
      /grown/,
      'a program does not outgrow its limit into swap',
    )
    assert.match(await server.must('dmesg'), /Memory cgroup out of memory/)
  }),
)

scenario(
  'upgraded-server',
  'on a server that 3.8 has set up, an upgrade and the next setup keep data and owners, through power cuts',
  (cleanup) =>
    Site.use(cleanup, async (site) => {
      const { server } = site
      const earlier = p2pRunner({ ...server.laptop, command: previousRelease(RELEASE_3_8) })
      await server.must(`ufw allow 80,443,8001,8802/tcp; ufw ${BRIDGE_RULE}`)
      await earlier(...site.setup)
      await earlier(...DEPLOY)
      await site.expectWorking()
      // The unit imitates one that an upgrade outdates. What 3.8 has written is as old as on a real server.
      await server.must('sed -i /^OOMScoreAdjust/d /etc/systemd/system/p2p.service; systemctl daemon-reload; sync')

      const previous = previousRelease()
      await p2pRunner({ ...server.laptop, command: previous })(
        'upgrade',
        packProgram(dirname(dirname(previous)), server.laptop.cwd),
      )

      const upgrade = ['upgrade', packProgram(installedProgram(), server.laptop.cwd)]
      await site.cutDuring(upgrade, [/./, /server/, /restart/i], () => site.expectWorking())
      await site.run(...upgrade)
      await site.cutDuring(site.setup, [/Uploading/, /Installing the service/, /is running/], () =>
        site.expectWorking(),
      )
      await site.run(...site.setup)
      await expectFinished(site)
    }),
)
