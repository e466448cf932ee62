import './support/prepare.ts'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import { P2P } from '../test/e2e/support/node-process.ts'
import { bootServers } from '../test/e2e/support/ssh-servers.ts'
import { withCleanup } from '../test/support/cleanup.ts'

/*
 * Times `p2p setup` for three systemd machines whose packages are present, from the command until three coordinators and gateways run. The
 * time to build the archive, which later runs find in the cache, is reported separately. Needs root, and what test/e2e/machines/setup.test.ts needs.
 *   node --conditions=source bench/setup.ts
 */

const TARGET_S = 90

await withCleanup(async (cleanup) => {
  const { servers, laptop } = await bootServers(cleanup, ['a', 'b', 'c'], { hasPackages: true })
  const machines = servers.map(({ host }) => `root@${host.address}`)
  const flags = ['--without', 'docker', '--without', 'git', '--yes']
  const [command = '', ...args] = [...laptop.prefix, process.execPath, P2P, 'setup', ...machines, ...flags]
  const startedMs = performance.now()
  const elapsedS = (): number => (performance.now() - startedMs) / 1_000
  const child = spawn(command, args, { env: { ...process.env, ...laptop.env }, stdio: ['ignore', 'ignore', 'pipe'] })
  let buildFromS = 0
  let buildS: number | undefined
  createInterface({ input: child.stderr }).on('line', (line) => {
    if (line.startsWith('Building the archive')) buildFromS = elapsedS()
    if (line.includes(': Uploading')) buildS ??= elapsedS() - buildFromS
    if (/^\S/.test(line)) console.log(`${elapsedS().toFixed(1).padStart(6)} s  ${line}`)
  })
  const [code] = await once(child, 'close')
  if (code !== 0 || buildS === undefined) throw new Error(`p2p setup exited with code ${code}`)
  const readyS = elapsedS() - buildS
  console.log(
    `Ready in ${readyS.toFixed(1)} s (target: ${TARGET_S} s), plus ${buildS.toFixed(1)} s to build the archive`,
  )
  if (readyS > TARGET_S) process.exitCode = 1
})
