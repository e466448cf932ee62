/* npm run check: checks types, lint, formatting, shell scripts and the Python package. Runs every check even if one fails. */
import { spawnSync } from 'node:child_process'
import { existsSync, globSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { hasCommand, PYTHON_TOOLS } from './parts.ts'

const root = resolve(import.meta.dirname, '..')
/** Returns a tool's Node.js script. Its link in .bin would need a shell on Windows, which splits paths at spaces. */
const bin = (name: string, from = name): string => join(root, 'node_modules', from, 'bin', name)

/** The files in templates/install are left out, because they are fragments that use each other's variables. */
const SHELL_SCRIPTS = [
  '{bin,scripts,src}/**/*.sh',
  'examples/gallery/*/{fetch,db/start}.sh',
  'templates/apps/*/*.sh',
  'scripts/package/debian/{pre,post}{inst,rm}',
  '.ci/run',
]

const CHECKS: [label: string, command: string, args: string[]][] = [
  ['types', process.execPath, [bin('tsc', 'typescript'), '-p', root]],
  ['dashboard types', process.execPath, [bin('tsc', 'typescript'), '-p', join(root, 'dashboard')]],
  ['lint', process.execPath, [bin('oxlint'), '--type-aware', '--quiet']],
  ['format', process.execPath, [bin('biome', '@biomejs/biome'), 'format', '--colors=off', '.']],
]
// In CI, `npm test` fails before it gets here if it cannot install shellcheck.
if (hasCommand('shellcheck'))
  CHECKS.push(['shell scripts', 'shellcheck', ['--source-path=SCRIPTDIR', ...globSync(SHELL_SCRIPTS, { cwd: root })]])
else console.error('SKIPPED: shell scripts (shellcheck is not installed)')

if (existsSync(PYTHON_TOOLS)) {
  const ruff = join(PYTHON_TOOLS, 'bin/ruff')
  const mypy = ['-m', 'mypy', '--config-file=python/pyproject.toml', '--cache-dir=node_modules/.cache/mypy', 'python']
  CHECKS.push(
    ['Python lint', ruff, ['check', '--quiet', '--no-cache', 'python']],
    ['Python format', ruff, ['format', '--check', '--quiet', '--no-cache', 'python']],
    ['Python types', 'env', [`PYTHONPATH=${PYTHON_TOOLS}`, '/usr/bin/python3', ...mypy, '--no-error-summary']],
  )
} else console.error('SKIPPED: the Python package (npm test installs ruff and mypy)')

let failed = 0
for (const [label, command, args] of CHECKS) {
  const result = spawnSync(command, args, { cwd: root, stdio: 'inherit' })
  console.error(`${result.status === 0 ? 'ok  ' : 'FAIL'} ${label}`)
  if (result.status !== 0) failed++
}
process.exit(failed === 0 ? 0 : 1)
