import assert from 'node:assert/strict'
import { test } from 'node:test'
import { DeployError } from '../../../../src/base/errors.ts'
import type { Revision } from '../../../../src/deploy/coordinator/projects/project-store.ts'
import { hasFailedCode } from '../../../../src/deploy/coordinator/projects/revisions.ts'
import type { Finding } from '../../../../src/telemetry/contract/problem.ts'
import { paragraphOf } from '../../../../src/telemetry/problems/finding-text.ts'
import { TrialWorld } from './trial-world.ts'

const VISITORS = ['192.0.2.1', '192.0.2.2', '192.0.2.3']
const VARIABLE = { kind: 'variables', reason: 'set TAX_MODE' } as const
const MANUAL = { undo: 'manual' } as const

function checkOut(world: TrialWorld, seconds: number, status: number, clients = VISITORS): Promise<void> {
  return world.run(seconds, () => {
    for (const client of clients) world.request('/checkout', world.undone.length > 0 ? 200 : status, client)
  })
}

async function crashEvery20s(world: TrialWorld, times: number, fields?: object): Promise<void> {
  await world.run(20 * times + 3, (passedS) => {
    if (passedS % 20 === 0) world.crash('worker', 20_000, fields)
  })
}

/** Returns a project whose site has worked, and whose revision 2 has just been deployed. */
async function afterChange(fields?: Partial<Revision>): Promise<TrialWorld> {
  const world = await TrialWorld.open()
  await checkOut(world, 60, 200)
  await world.change(fields)
  return world
}

test('a revision fails at the third crash, and without "undo: auto" is only reported', async () => {
  const world = await afterChange(MANUAL)
  await crashEvery20s(world, 2)
  assert.deepEqual(world.blamed, [])

  await crashEvery20s(world, 1)
  assert.match(world.failureOf(2).detail, /3 times.*TypeError: no address/)
  assert.match(world.trials.findings()[0]?.remedy ?? '', /^Go back.*p2p rollback shop$/)
  assert.deepEqual(world.undone, [])

  await world.change({ kind: 'rollback', rollbackTo: 1 })
  assert.equal(world.failureOf(2).undoneBy, 3)
  assert.deepEqual(world.trials.findings(), [])
})

test('a first revision that keeps crashing gets the remedy for the cause, because there is nothing to go back to', async () => {
  const remedyAfter = async (fields?: object) => {
    const world = await TrialWorld.open(0)
    await crashEvery20s(world, 3, fields)
    assert.deepEqual(world.blamed, [1])
    return world.trials.findings()[0]?.remedy ?? ''
  }

  assert.match(
    await remedyAfter({ cause: 'out-of-memory', reason: 'memory limit exceeded' }),
    /^Raise limits\.memoryMb/,
  )
  assert.match(await remedyAfter({ cause: 'out-of-memory', reason: 'heap out of memory' }), /--max-old-space-size/)
  assert.match(await remedyAfter({ cause: 'health-check' }), /^Review the health check.*p2p logs worker$/)
  assert.match(await remedyAfter(), /There is no earlier revision that worked/)
})

test('a trial and its undo survive changes of leader, and an undo is never undone', async () => {
  const world = await afterChange()
  await crashEvery20s(world, 2)
  await world.electLeader()
  world.undoError = new DeployError('P2P_DEPLOY_BUSY', 'busy')
  await crashEvery20s(world, 1)
  assert.deepEqual([world.blamed, world.undone], [[2], []])

  await world.electLeader()
  world.undoError = undefined
  await world.run(30)
  assert.match(world.trials.findings()[0]?.title ?? '', /Revision 2 .* was undone automatically/)

  await world.electLeader()
  await crashEvery20s(world, 4)
  assert.deepEqual(world.undone, [2])
  assert.match(world.failureOf(3).remedy, /itself undone a change/)
})

test('a refused undo says why, and is not tried again', async () => {
  const world = await afterChange()
  world.undoError = new DeployError('P2P_DEPLOY_REFUSED', 'its bundle is gone')
  await crashEvery20s(world, 3)
  world.undoError = undefined
  await crashEvery20s(world, 3)

  assert.match(world.failureOf(2).remedy, /not undone automatically.*its bundle is gone/)
  assert.deepEqual(world.undone, [])
})

test('a change is not undone unless the verdict allows it, which it does not if the effects are unknown', async () => {
  const migrates = [{ kind: 'runs-release', text: 'may have migrated data' }] as const
  for (const [effects, reason] of [
    [migrates, /because it may have migrated data/],
    [undefined, /effects are unknown/],
  ] as const) {
    const world = await afterChange({ effects })
    await crashEvery20s(world, 3)

    assert.match(world.failureOf(2).remedy, reason)
    assert.deepEqual(world.undone, [])
  }
})

test('of two changes in a row, the one with which the failures began is blamed', async () => {
  const symptoms = [
    (world: TrialWorld, times: number) => crashEvery20s(world, times),
    (world: TrialWorld, times: number) => checkOut(world, 20 * times, 500),
  ]
  for (const fail of symptoms) {
    const badCode = await afterChange(MANUAL)
    await fail(badCode, 1)
    await badCode.change({ ...VARIABLE, ...MANUAL, basedOn: 2 })
    await fail(badCode, 40)
    assert.deepEqual(badCode.blamed, [2])
    assert.deepEqual(
      badCode.history.map((each) => hasFailedCode(each, badCode.history)),
      [true, true, false],
    )

    const badValue = await afterChange(MANUAL)
    await checkOut(badValue, 30, 200)
    await badValue.change({ ...VARIABLE, ...MANUAL, basedOn: 2 })
    await fail(badValue, 5)
    assert.deepEqual(badValue.blamed, [3])
    const reports = JSON.stringify([
      badValue.trials.findings(),
      badValue.sites.findings(),
      badValue.trials.remedyFor('worker'),
    ])
    assert.match(reports, /TAX_MODE.*p2p undo shop 3/)
    assert.doesNotMatch(reports, /rollback|may also be/)
  }
})

test('a fix that crashes in the same way fails too', async () => {
  const world = await afterChange(MANUAL)
  await crashEvery20s(world, 4)
  await world.change(MANUAL)
  await crashEvery20s(world, 3)
  assert.deepEqual(world.blamed, [3, 2])
})

test('no revision is blamed for an outage, for exits that are not crashes, or for old or late crashes', async () => {
  const outage = await afterChange()
  outage.isDatabaseDown = true
  await checkOut(outage, 90, 500)
  await crashEvery20s(outage, 4)

  const killed = await afterChange()
  await crashEvery20s(killed, 4, { is_crash: false })

  const late = await afterChange()
  await late.run(600)
  await crashEvery20s(late, 4)
  await late.change()
  await crashEvery20s(late, 8)

  assert.deepEqual([outage.blamed, killed.blamed, late.blamed], [[], [], []])
})

test('one client undoes nothing, with any of its addresses, until others confirm the failure', async () => {
  const world = await afterChange()
  const addresses = ['192.0.2.9', '::ffff:192.0.2.9', '2001:db8:1:1::1', '2001:DB8:1:ffff::2', 'forged', 'other']
  await checkOut(world, 60, 500, addresses)
  assert.match(world.failureOf(2).remedy, /one client/)
  assert.deepEqual(world.undone, [])

  await checkOut(world, 60, 500)
  assert.deepEqual(world.undone, [2])
})

test('a client that keeps failing while the others succeed is only reported', async () => {
  const world = await afterChange()
  await world.run(120, () => {
    for (const visitor of VISITORS) world.request('/checkout', 200, visitor)
    for (let retry = 0; retry < 5; retry++) world.request('/checkout', 500, '192.0.2.9')
  })

  assert.match(paragraphOf(world.findings[0] as Finding), /^Since revision 2, GET \/checkout fails 62 %.*too weak/)
  assert.deepEqual(world.failed, [])
})

test('a revision that fails its only client stays failed, as does one that keeps that, but not a good rollback', async () => {
  const world = await TrialWorld.open()
  const order = (seconds: number, status: number, stepS: number) =>
    world.run(seconds, () => world.request('/orders', status, '192.0.2.9'), stepS)
  await order(200, 200, 10)
  await world.change()
  await order(90, 500, 1)
  assert.deepEqual([world.failed, world.blamed, world.undone], [[2], [], []])
  assert.match(world.failureOf(2).remedy, /p2p rollback shop$/)

  await world.change({ changedServices: ['worker'] })
  await order(30, 500, 1)
  assert.match(world.failureOf(3).detail, /failing since revision 2/)

  // The last failures are reported after the rollback.
  await world.change({ kind: 'rollback', rollbackTo: 1 })
  await order(4, 500, 1)
  await world.run(25)
  assert.deepEqual(world.findings, [])

  await world.electLeader()
  await order(120, 200, 1)
  assert.deepEqual(world.failed, [3, 2])
})

test('a problem names the exception, rather than the error that its caller was given', async () => {
  const world = await afterChange(MANUAL)
  const relayed = new Error(`worker/place failed on node w1. For details, run: p2p logs --trace ${'a1'.repeat(16)}`)
  await world.run(60, () => {
    for (const visitor of VISITORS) world.request('/checkout', 500, visitor)
    world.logError('worker', 'Method failed', new TypeError('price is undefined'))
    for (const message of ['GET /checkout failed', 'Request failed']) world.logError('web', message, relayed)
  })
  assert.equal(world.findings[0]?.reason, 'The app logged: TypeError: price is undefined')
})

test('the problem of a failed method ends soon after its fix, even without calls or with one more failure', async () => {
  const world = await TrialWorld.open()
  await world.run(120, () => world.call('reserve', false))
  await world.change(MANUAL)
  await world.run(90, () => world.call('reserve', true))
  assert.equal(world.findings[0]?.cause, 'trial-failed')

  await world.change(MANUAL)
  await world.run(35, (passedS) => passedS === 12 && world.call('reserve', true))
  assert.deepEqual([world.failed, world.findings], [[2], []])
})

test('a route that redirects elsewhere is reported, and its fix is not', async () => {
  const world = await TrialWorld.open()
  const signIn = (location: string) =>
    world.run(90, (passedS) => world.visit('/session', 302, `203.0.113.${passedS % 20}`, { location }))
  await signIn('https://shop.example/orders/17')
  await world.change()
  await signIn('/orders/18?welcome')
  assert.deepEqual(
    world.findings.map(({ title }) => title),
    [],
  )

  await world.change()
  await signIn('login?token=secret')
  assert.deepEqual(
    world.findings.map(({ title }) => title),
    ['GET /session now redirects to /login on shop.example'],
  )

  await world.change()
  await signIn('/orders/19')
  assert.deepEqual([world.findings, world.failed], [[], []])
})

test('a client that provokes crashes undoes nothing, even if everyone gets errors', async () => {
  const punctual = await afterChange()
  await punctual.run(120, (passedS) => {
    for (const visitor of VISITORS) punctual.request('/checkout', 502, visitor)
    if (passedS % 20 !== 0) return
    punctual.request('/boom', 502, '192.0.2.9')
    punctual.crash('web', 20_000)
  })

  const throughQueue = await afterChange()
  for (const ranS of [12, 3, 7, 20]) {
    await throughQueue.run(ranS)
    throughQueue.crash('worker', ranS * 1_000)
  }
  await throughQueue.run(3)

  for (const world of [punctual, throughQueue]) {
    assert.match(world.failureOf(2).remedy, /one client/)
    assert.deepEqual(world.undone, [])
  }
})

test('a route that steadily fails for one visitor in eight is blamed, but not two separate bursts', async () => {
  const steady = await afterChange(MANUAL)
  await steady.run(90, (passedS) => {
    for (const visitor of [3 * passedS, 3 * passedS + 1, 3 * passedS + 2])
      steady.request('/checkout', visitor % 8 === 0 ? 500 : 200, `198.51.100.${visitor % 256}`)
  })
  assert.deepEqual(steady.blamed, [2])

  const bursts = await afterChange(MANUAL)
  await checkOut(bursts, 10, 500)
  await checkOut(bursts, 60, 200)
  await checkOut(bursts, 20, 500)
  assert.deepEqual(bursts.blamed, [])
})

test("a provider's outage that begins 10 s into a trial is reported without blame", async () => {
  const world = await afterChange()
  await checkOut(world, 10, 200)
  await checkOut(world, 300, 500)

  assert.deepEqual(
    world.findings.map(({ id }) => id),
    ['route/shop.example'],
  )
  assert.deepEqual(world.blamed, [])
})

test('a route that answers 503 with Retry-After has not failed, unlike one without it', async () => {
  for (const responseHeaders of [['retry-after'], []]) {
    const world = await afterChange(MANUAL)
    await world.run(90, () => {
      for (const visitor of VISITORS) world.visit('/checkout', 503, visitor, { responseHeaders })
    })
    assert.deepEqual([world.blamed, world.findings.length], responseHeaders.length > 0 ? [[], 0] : [[2], 1])
  }
})

test('the problem of a failed trial lasts for as long as its route fails, whatever changes', async () => {
  const world = await afterChange(MANUAL)
  await checkOut(world, 60, 500)
  const keepsFailing = (seconds: number): Promise<void> =>
    world.run(seconds, (passedS) => {
      for (const visitor of VISITORS) world.request('/checkout', 500, visitor)
      if (passedS < 6) return
      assert.deepEqual(
        world.findings.map(({ id, severity }) => [id, severity]),
        [['regression/shop.example', 'error']],
      )
    })

  await world.change({ ...VARIABLE, ...MANUAL, basedOn: 2 })
  await keepsFailing(900)
  await world.change({ ...VARIABLE, ...MANUAL, basedOn: 2, undoes: 3 })
  await world.electLeader()
  await keepsFailing(3_600)
  assert.match(world.findings[0]?.remedy ?? '', /p2p rollback shop$/)

  await world.change(MANUAL)
  await keepsFailing(120)
  await world.change(MANUAL)
  await checkOut(world, 15, 200)
  assert.deepEqual([world.blamed, world.findings], [[2], []])
})

test('a problem with weak evidence lasts as long too, but a later outage is not blamed on a failed trial', async () => {
  const weak = await afterChange(MANUAL)
  await weak.run(1_500, (passedS) => {
    for (const visitor of VISITORS) weak.request('/checkout', visitor === VISITORS[passedS % 8] ? 500 : 200, visitor)
  })
  assert.deepEqual([weak.blamed, weak.findings[0]?.id], [[], 'regression/shop.example'])

  const recovered = await afterChange(MANUAL)
  await checkOut(recovered, 60, 500)
  await checkOut(recovered, 30, 200)
  await recovered.run(3_600, undefined, 60)
  await checkOut(recovered, 120, 500)
  assert.deepEqual([recovered.blamed, recovered.findings[0]?.id], [[2], 'route/shop.example'])
})

/** Lets a worker do one job a second for a minute, and then the same in a new revision. */
async function afterJobs(job: (world: TrialWorld, isNew: boolean, count: number) => void, hasHost = false) {
  const world = await TrialWorld.open()
  world.hasHost = hasHost
  await world.run(120, (passedS) => job(world, false, passedS))
  await world.change()
  await world.run(110, (passedS) => job(world, world.undone.length === 0, passedS))
  return world
}

test('a method that fails is undone, and one that partly fails unless a stranger may be the cause', async () => {
  for (const [everyNth, hasHost, undone] of [
    [1, false, [2]],
    [1, true, [2]],
    [4, false, [2]],
    [4, true, []],
  ] as const) {
    const world = await afterJobs(
      (each, isNew, count) => each.call('reserve', isNew && count % everyNth === 0),
      hasHost,
    )
    assert.deepEqual(world.undone, undone)
    assert.match(
      paragraphOf(world.findings[0] as Finding),
      /Since revision 2, reserve fails \d+ % .*before, 0 of 1\d\d/,
    )
    assert.equal(world.findings.length, 1)
  }
})

test('a worker that logs errors instead of its work is undone, but one that logs both is only reported', async () => {
  const failing = await afterJobs((world, isNew) =>
    isNew ? world.print('WARNING', 'TypeError: order.user is undefined') : world.print('INFO', 'sent'),
  )
  assert.deepEqual([failing.undone, failing.failureOf(2).title], [[2], 'worker keeps logging errors'])

  await failing.run(1_800, undefined, 30)
  await failing.run(60, () => failing.print('ERROR', 'the provider is down'))
  assert.deepEqual(failing.findings, [])

  for (const [level, expected] of [
    ['ERROR', ['warning']],
    ['WARNING', []],
  ] as const) {
    const noisy = await afterJobs((world, isNew) => {
      world.print('INFO', 'sent')
      if (isNew) world.print(level, 'this option is deprecated')
    })
    assert.deepEqual([noisy.blamed, noisy.findings.map(({ severity }) => severity)], [[], expected])
  }
})

test('a deploy waits for the verdict on failures that it has seen, but not on those that are over or old', async () => {
  const broken = await afterChange(MANUAL)
  assert.deepEqual(await broken.trials.outlook('shop', 2), { isUndecided: false })
  await checkOut(broken, 3, 500)
  assert.match(JSON.stringify(await broken.trials.outlook('shop', 2)), /GET \/checkout is failing.*"isUndecided":true/)
  await checkOut(broken, 10, 200)
  assert.deepEqual(await broken.trials.outlook('shop', 2), { isUndecided: false })

  await checkOut(broken, 120, 500)
  await broken.change(MANUAL)
  await checkOut(broken, 3, 500)
  assert.deepEqual(await broken.trials.outlook('shop', 3), { isUndecided: false })
})

test('failures are suspected at the end of a rollout, in whichever second of a slot they began', async () => {
  for (let offsetS = 0; offsetS < 5; offsetS++) {
    const world = await TrialWorld.open()
    const clients = [...VISITORS, ...VISITORS]
    await checkOut(world, 15 + offsetS, 200, clients)
    const atMs = world.clock.wallMs()
    await checkOut(world, 2, 200, clients)
    await checkOut(world, 4, 500, clients)
    await world.change({ atMs })
    assert.match((await world.trials.outlook('shop', 2)).suspicion ?? '', /checkout is failing/, `after ${offsetS} s`)
  }
})

test('the crashes during a rollout count towards its trial', async () => {
  const world = await TrialWorld.open()
  await world.run(60)
  const atMs = world.clock.wallMs()
  await world.run(30, () => world.crash('web', 9_000), 10)
  await world.change({ ...MANUAL, atMs })
  assert.match((await world.trials.outlook('shop', 2)).suspicion ?? '', /^web has crashed 3 times/)

  await world.run(10, () => world.crash('web', 9_000), 10)
  await world.run(25)
  assert.match(world.failureOf(2).detail, /crashed 4 times/)
})

test('a worker that crashes during a brief outage and then runs is not blamed', async () => {
  const world = await afterChange()
  await world.run(15)
  await world.run(15, (passedS) => world.crash('worker', passedS === 5 ? 20_000 : 500), 5)
  await world.run(120)
  assert.deepEqual(world.blamed, [])
})

test('a worker that keeps failing to start after its database has returned is not blamed', async () => {
  const world = await afterChange()
  await world.run(60)

  world.isDatabaseDown = true
  await world.run(30, (passedS) => world.crash('worker', passedS === 5 ? 65_000 : 500), 5)
  world.isDatabaseDown = false
  await world.run(180, () => world.crash('worker', 500), 5)
  assert.deepEqual(world.blamed, [])
})

test("no revision is blamed for failures during someone else's lock, but it is for later ones", async () => {
  const world = await afterChange()
  for (let reading = 0; reading < 18; reading++) {
    world.trials.excuse(['web', 'worker'])
    world.crash('worker', 5_000)
    await checkOut(world, 5, 500)
  }
  await checkOut(world, 60, 200)
  assert.deepEqual(world.blamed, [])

  await crashEvery20s(world, 4)
  assert.deepEqual(world.blamed, [2])
})

test("a TypeScript service's route fails the trial of a change to its sibling, whereas a program's does not", async () => {
  for (const usesSdk of [true, false]) {
    const world = await afterChange({ changedServices: ['worker'] })
    world.usesSdk = usesSdk
    await checkOut(world, 90, 500)
    assert.deepEqual(world.undone, usesSdk ? [2] : [])
  }
})

test("a program's route fails the trial of a change to a service that it reaches through another one", async () => {
  const world = await afterChange({ changedServices: ['worker'] })
  world.usesApi = true
  await checkOut(world, 90, 500)
  assert.deepEqual(world.undone, [2])
})
