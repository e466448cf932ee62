/*
 * Grows a cluster from 50 to 500 projects, and measures the leader at both sizes: its CPU time per `p2p deploy` and
 * when idle, and its memory. Then it kills the leader, and waits until another has completed a deploy.
 *
 * Three coordinators run etcd, the leader is the gateway, and seven workers run the services. See support/grown-cluster.ts
 * for what a project contains. The figures cover the leader's node process, without etcd and the gateway process.
 *   node --conditions=source bench/deploy-growth.ts [--from 50] [--to 500] [--deploys 5]
 */
import './support/prepare.ts'
import { parseArgs } from 'node:util'
import { withCleanup } from '../test/support/cleanup.ts'
import { GrownCluster } from './support/grown-cluster.ts'

const TARGETS = { cpuRatio: 2, memoryMb: 600, takeoverMs: 15_000 }

const { values } = parseArgs({
  options: {
    from: { type: 'string', default: '50' },
    to: { type: 'string', default: '500' },
    deploys: { type: 'string', default: '5' },
  },
})

await withCleanup(async (cleanup) => {
  const cluster = await GrownCluster.start(cleanup)
  await cluster.growTo(Number(values.from))
  const small = await cluster.measure(Number(values.deploys))
  await cluster.growTo(Number(values.to))
  const large = await cluster.measure(Number(values.deploys))

  const ratio = large.deployMs / small.deployMs
  console.log(`CPU time per deploy, large / small: ${ratio.toFixed(2)}`)
  const takeoverMs = await cluster.replaceLeader()

  const isMet = ratio <= TARGETS.cpuRatio && large.peakMb <= TARGETS.memoryMb && takeoverMs <= TARGETS.takeoverMs
  process.exitCode = isMet ? 0 : 1
})
