/* Runs real earlier releases, each built from its own commit, against the version floor and through upgrades. */
import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { before, test } from 'node:test'
import { packProgram } from '../../../scripts/install-program.ts'
import {
  installReleases,
  PREVIOUS_RELEASE,
  previousRelease,
  type Release,
  RELEASE_3_19,
  RELEASE_WITHOUT_SHIM,
} from '../../../scripts/previous-release.ts'
import { startCluster } from '../support/cluster.ts'
import {
  type Cleanup,
  eventually,
  freePort,
  makeHome,
  type NodeProcess,
  P2P,
  p2p,
  p2pRunner,
  startNode,
} from '../support/node-process.ts'

/** Notes its start and a graceful stop. */
const WRITER = `trap 'echo stop >> "$JOURNAL"; exit' TERM; echo start >> "$JOURNAL"; sleep 86400 & wait`
const WAY_UP = /works only with 3\.20 or later\. Upgrade to 3\.20 first, with the CLI of 3\.20\. Or stop all nodes/
const LINUX_ONLY = { skip: process.platform !== 'linux' && 'only Linux has a shim' }

before(() => installReleases([PREVIOUS_RELEASE, RELEASE_3_19, RELEASE_WITHOUT_SHIM]))

const pack = (command: string, cwd: string): string => packProgram(dirname(dirname(command)), cwd)
const written = (node: NodeProcess, pattern: RegExp) =>
  new Promise<void>((resolve) => node.whenWritten(pattern, resolve))

function refusalOf(nodeId: string, { version }: Release): RegExp {
  return new RegExp(
    `Node ${nodeId} runs ${version}, but \\S+ works only with 3\\.20 or later.*Stop the node, install`,
    's',
  )
}

/** Deploys a service that keeps a journal in its data directory. @returns a function that waits for the journal's lines */
async function deployWriter(cwd: string, command: string, ...flags: string[]) {
  mkdirSync(join(cwd, 'writer'))
  const exec = { command: 'sh', args: ['-c', WRITER], env: { JOURNAL: '{data}/journal' } }
  writeFileSync(join(cwd, 'writer/manifest.json'), JSON.stringify({ version: '1.0.0', exec }))
  await p2pRunner({ cwd, command })('deploy', 'writer', '--healthy-for', '1s', ...flags)

  return (lines: string) =>
    eventually(
      () => p2p(['exec', 'writer', '--', 'sh', '-c', 'xargs < "$JOURNAL"'], { cwd }),
      ({ stdout }) => stdout.trim() === lines,
    )
}

/** Starts the coordinator `c1` and the worker `w1`, which runs the writer. */
async function startOldCluster(t: Cleanup, release: Release) {
  const command = previousRelease(release)
  const home = makeHome(t)
  const cwd = home.directory
  const cluster = await startCluster(t, home, {
    coordinatorId: 'c1',
    workers: { w1: { labels: { place: 'w1' } } },
    config: { rate_limit_enabled: false },
    start: { command, isReplaceable: true },
  })
  await p2pRunner({ cwd, command })('login', '--credential-file', cluster.operatorFile)
  const journalIs = await deployWriter(cwd, command, '--label', 'place=w1')

  const refused = async (args: string[], by = P2P): Promise<string> => {
    const { code, stderr } = await p2p(args, { cwd, command: by })
    assert.equal(code, 1, stderr)
    return stderr
  }
  const until = (pattern: RegExp, args: string[], by = P2P) =>
    eventually(
      () => p2p(args, { cwd, command: by }),
      ({ stdout }) => pattern.test(stdout),
    )
  const node = (nodeId: string) => cluster.nodes[nodeId] as NodeProcess
  return { ...cluster, command, cwd, journalIs, refused, until, node }
}

test(`a cluster of ${RELEASE_3_19.version} upgrades in two steps, while a worker is offline`, LINUX_ONLY, async (t) => {
  const { command, cwd, journalIs, refused, until, node, launch, addWorker } = await startOldCluster(t, RELEASE_3_19)
  const cli = p2pRunner({ cwd, includesStderr: true })
  const current = pack(P2P, cwd)

  await t.test('the new command refuses the old cluster', async () => {
    for (const args of [['status'], ['deploy', 'writer'], ['upgrade', current], ['stop', 'writer']]) {
      const stderr = await refused(args)
      assert.match(stderr, /The cluster runs 3\.19\.2/)
      assert.match(stderr, WAY_UP)
    }
  })

  await t.test('the old command cannot skip the previous release', async () => {
    assert.match(await refused(['upgrade', current], command), WAY_UP)
    await until(/c1 .*alive.*3\.19\.2.*w1 .*alive.*3\.19\.2/s, ['nodes'], command)
  })

  await t.test('the second upgrade warns about the offline worker', async () => {
    await node('w1').stop()
    const previous = previousRelease()
    await p2pRunner({ cwd, command: previous })('upgrade', pack(previous, cwd))
    assert.match(await cli('upgrade', current), refusalOf('w1', RELEASE_3_19))
    await until(/c1 .*alive.* 4\./, ['nodes'])
  })

  await t.test('a downgrade below the floor is refused, whichever command asks', async () => {
    const old = pack(command, cwd)
    for (const by of [P2P, previousRelease()])
      assert.match(await refused(['upgrade', old, '--force'], by), /Cannot install 3\.19\.2.*Choose 3\.20/)
  })

  await t.test('the old command says how to update it', async () => {
    const { stderr } = await p2p(['nodes'], { cwd, command })
    assert.match(stderr, /The p2p CLI is version 3\.19\.2.* npm install --global/)
  })

  await t.test('an old node that returns or joins is refused, and both sides say why', async () => {
    launch('w1')
    await addWorker('w2', { labels: { place: 'w2' } })
    for (const nodeId of ['w1', 'w2']) {
      const refusal = refusalOf(nodeId, RELEASE_3_19)
      await written(node(nodeId), refusal)
      for (const args of [['status'], ['nodes'], ['why', nodeId]]) await until(refusal, args)
      assert.equal(node('c1').output().split(`Node ${nodeId} runs`).length - 1, 1)
    }
    await refused(['deploy', 'writer', '--name', 'other', '--label', 'place=w2'])
  })

  await t.test('it comes back with its data once this release is installed on it', async () => {
    for (const nodeId of ['w1', 'w2']) {
      await node(nodeId).stop()
      launch(nodeId, {})
    }
    await until(/w1 .*alive.*w2 .*alive/s, ['nodes'])
    // These nodes have no shim, so the writer has also restarted for the refused upgrade, and while its node was refused.
    await journalIs('start stop start stop start stop start')
    assert.doesNotMatch(await cli('status'), /works only with/)
  })
})

test(
  `a cluster of ${RELEASE_WITHOUT_SHIM.version} stops, installs this release and starts with its data`,
  LINUX_ONLY,
  async (t) => {
    const { command, cwd, journalIs, refused, until, node, launch } = await startOldCluster(t, RELEASE_WITHOUT_SHIM)
    assert.match(await refused(['nodes']), WAY_UP)
    assert.match(await refused(['upgrade', pack(P2P, cwd), '--node', 'c1'], command), WAY_UP)

    await node('c1').stop()
    await launch('c1', {}).ready()
    await until(refusalOf('w1', RELEASE_WITHOUT_SHIM), ['nodes'])
    await written(node('w1'), refusalOf('w1', RELEASE_WITHOUT_SHIM))

    await node('w1').stop()
    launch('w1', {})
    await journalIs('start stop start')
  },
)

test(
  `a node of release ${PREVIOUS_RELEASE.version} keeps its services running through an upgrade and a downgrade`,
  LINUX_ONLY,
  async (t) => {
    const command = previousRelease()
    const home = makeHome(t)
    const cwd = home.directory
    const config = home.config('c1', { port: await freePort(), bind_address: '127.0.0.1', coordinator_mode: true })
    const node = startNode(t, config, { cwd, command, isAlone: true })
    const cli = p2pRunner({ cwd, includesStderr: true })
    await written(node, /Ready: /)
    await cli('login', '--credential-file', join(cwd, 'data/c1/operator.json'))
    const journalIs = await deployWriter(cwd, P2P)

    await cli('upgrade', pack(P2P, cwd))
    await journalIs('start')
    await cli('service', 'reload', '--config', config)
    await journalIs('start')
    await cli('upgrade', pack(command, cwd), '--force')
    await journalIs('start')
    assert.match(await cli('nodes'), new RegExp(`c1 .*${PREVIOUS_RELEASE.version}`))
    assert.equal(await node.stop(), 0)
  },
)
