import { intersects, validRange } from 'semver'
import { tryParseJson } from '../../base/parse-json.ts'
import { text } from '../detect/project.ts'
import { type Finding, type LocalBuild, runsNode, someOf } from './local-build.ts'

/** A file that asks for a version, and what it says. A pinned version is cut to the part that decides compatibility. */
type Request = [file: string, versions: unknown]

/** Finds nodes whose runtime is not the version that the app asks for. That is not fatal, because many apps run on others. */
export async function runtimeFindings(build: LocalBuild): Promise<Finding[]> {
  const { folder, manifest, files, variables } = build
  const { exec, env } = manifest
  // Such a program chooses its own runtime.
  if (!exec || 'PATH' in { ...env, ...exec.env, ...variables } || /\/(node|python|php|ruby)[\d.]*$/.test(exec.command))
    return []
  const packs = (pattern: RegExp): boolean => files.some(({ path }) => pattern.test(path))
  const found = (file: string, pattern: RegExp): Request => [file, pattern.exec(text(folder, file))?.[1]]
  const json = (file: string) =>
    tryParseJson(text(folder, file)) as Record<string, Record<string, unknown> | undefined> | undefined
  const runtimes: [runtime: string, title: string, isUsed: boolean, requests: Request[]][] = [
    [
      'node',
      'Node.js',
      runsNode(build) && !packs(/^node_modules\/node\//),
      [
        ['package.json', json('package.json')?.['engines']?.['node']],
        found('.nvmrc', /^v?(\d+)/m),
        found('.node-version', /^v?(\d+)/m),
        found('.tool-versions', /^node(?:js)?\s+(\d+)/m),
      ],
    ],
    [
      'python',
      'Python',
      !runsNode(build) && packs(/\.py$/),
      [
        found('pyproject.toml', /^requires-python\s*=\s*["']([^"']+)/m),
        found('.python-version', /^(\d+\.\d+)/m),
        found('runtime.txt', /^python-(\d+\.\d+)/m),
        found('.tool-versions', /^python\s+(\d+\.\d+)/m),
      ],
    ],
    ['php', 'PHP', packs(/\.php$/), [['composer.json', json('composer.json')?.['require']?.['php']]]],
    [
      'ruby',
      'Ruby',
      packs(/\.r[bu]$/),
      [found('.ruby-version', /(\d+\.\d+)/), found('.tool-versions', /^ruby\s+(\d+\.\d+)/m)],
    ],
  ]
  const findings: Finding[] = []
  for (const [runtime, title, isUsed, requests] of runtimes) {
    for (const [file, versions] of isUsed ? requests : []) {
      const range = typeof versions === 'string' && validRange(runtime === 'node' ? versions : asNpmRange(versions))
      if (!range) continue
      const others = (await build.nodes()).flatMap(({ nodeId, runtimes: installed }) => {
        const version = validRange(installed?.[runtime] ?? '*')
        return version === null || intersects(range, version) ? [] : `${nodeId} has ${installed?.[runtime]}`
      })
      if (others.length === 0) continue
      findings.push({
        problem: `${file} asks for ${title} ${versions}, but ${someOf(others)}`,
        fix: `install that version on the nodes, or correct ${file}`,
        remainsWithBuild: runtime !== 'node',
      })
      break
    }
  }
  return findings
}

/** Converts a constraint of Python or Composer, in which `~8.1` allows any later 8. Exclusions are dropped. */
function asNpmRange(constraint: string): string {
  return constraint
    .replaceAll(/!=\s*[\d.*]+/g, '')
    .replaceAll(/~=?\s*(\d+\.\d+)(?![\d.])/g, '^$1')
    .replaceAll(/([~=])=/g, '$1')
    .replaceAll(/\|+/g, '||')
    .replaceAll(',', ' ')
}
