/*
 * Runs the commands of docs/getting-started/tutorial.md as they appear on the page. With P2P_TUTORIAL_OUTPUT=1 it prints their output, from
 * which the page's output blocks are copied.
 */
import '../support/own-network.ts'
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { openTerminals, stepsOf } from '../support/walkthrough.ts'

const ROOT = join(import.meta.dirname, '../../..')
const STEPS = stepsOf(join(ROOT, 'docs/getting-started/tutorial.md'))

/** The commands that keep their terminal, and what each prints when it is ready. */
const READY = new Map([
  ['p2p dev', /shop is ready/],
  ['p2p local', /nodes are up/],
  ['git daemon', /Ready to rumble/],
])

function reasonToSkip(): string | false {
  if (!existsSync('/usr/lib/postgresql/15/bin/postgres')) return 'PostgreSQL 15 is not installed'
  return process.env['P2P_TEST_OWN_NETWORK'] === undefined && 'the fixed ports need a network namespace'
}

/** Packs an installed package and its dependencies into `folder`, so that npm needs no network. */
function packInstalled(name: string, folder: string): void {
  execFileSync('tar', ['-czf', join(folder, `${name}.tgz`), '-C', join(ROOT, 'node_modules'), name])

  const { dependencies, optionalDependencies } = JSON.parse(
    readFileSync(join(ROOT, 'node_modules', name, 'package.json'), 'utf8'),
  )
  for (const dependency of Object.keys({ ...dependencies, ...optionalDependencies })) packInstalled(dependency, folder)
}

/** Matches an output block, in which `…` stands for any text. Other lines must be complete. */
function patternOf(shown: string): RegExp {
  const parts = shown.trimEnd().split(/\n?…\n?/)
  const literals = parts.map((part) => part.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&'))
  return new RegExp(`^${literals.join('[^]*')}\\n?$`)
}

test('the tutorial takes a project from p2p dev through a rehearsal, a deploy and an undo to a push', {
  skip: reasonToSkip(),
}, async (t) => {
  const { home, cwd, shell, keepRunning } = openTerminals(t)
  writeFileSync(join(home, '.gitconfig'), '[user]\nname = Ada\nemail = ada@example.com\n')
  mkdirSync(join(cwd, 'web/packages'), { recursive: true })
  packInstalled('pg', join(cwd, 'web/packages'))
  writeFileSync(join(cwd, 'web/.npmrc'), 'offline=true\naudit=false\n')

  let stopDev: (() => Promise<void>) | undefined
  const run = async (script: string): Promise<string> => {
    const ready = READY.get(script.split(/\s/, 2).join(' '))
    if (ready) {
      await stopDev?.()
      const { output, stop } = await keepRunning(script, ready)
      if (script.startsWith('p2p dev')) stopDev = stop
      return output
    }

    const child = shell(script.replace('npm install pg', 'npm install ./packages/*.tgz'))
    const [output, [code]] = await Promise.all([text(child.stdout), once(child, 'close')])
    assert.equal(code, Number(/# exits with code (\d+)/.exec(script)?.[1] ?? 0), `${script}\n${output}`)
    return output
  }

  for (const { script, shown } of STEPS) {
    const output = await run(script)
    if (process.env['P2P_TUTORIAL_OUTPUT'] === '1') console.log(`$ ${script.trim().split('\n').at(-1)}\n${output}`)
    if (shown !== undefined) assert.match(output, patternOf(shown), `${script}\n${output}`)
  }

  const commit = await run('git rev-parse --short=7 HEAD')
  assert.match(await run('p2p history shop'), new RegExp(`succeeded, current +${commit.trim()}`), 'the push is live')
})
