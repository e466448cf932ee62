/* npm run check: checks types, lint and formatting. Runs every check even if one fails. */
import { spawnSync } from 'node:child_process'
import { join, resolve } from 'node:path'

const root = resolve(import.meta.dirname, '..')
/** Returns a tool's Node.js script. Its link in .bin would need a shell on Windows, which splits paths at spaces. */
const bin = (name: string, from = name): string => join(root, 'node_modules', from, 'bin', name)

const CHECKS: [label: string, command: string, args: string[]][] = [
  ['types', bin('tsc', 'typescript'), ['-p', root]],
  ['dashboard types', bin('tsc', 'typescript'), ['-p', join(root, 'dashboard')]],
  ['lint', bin('oxlint'), ['--type-aware', '--quiet']],
  ['format', bin('biome', '@biomejs/biome'), ['format', '--colors=off', '.']],
]

let failed = 0
for (const [label, command, args] of CHECKS) {
  const result = spawnSync(process.execPath, [command, ...args], { cwd: root, stdio: 'inherit' })
  console.error(`${result.status === 0 ? 'ok  ' : 'FAIL'} ${label}`)
  if (result.status !== 0) failed++
}
process.exit(failed === 0 ? 0 : 1)
