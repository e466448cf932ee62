import { intersects, validRange } from 'semver'
import { type Build, PIN_CHARACTERS_MAX } from '../contract/build.ts'
import { type Runtime, runtimePins, RUNTIMES, runtimesOf } from '../detect/runtime-pins.ts'
import { type BuildFinding, type LocalBuild, runsNode } from './local-build.ts'
import { firstNames } from '../../base/text/first-names.ts'

type Target = Pick<LocalBuild, 'folder' | 'nodes' | 'variables'>

/** Finds nodes whose runtime is not the version that the app asks for. That is not fatal, because many apps run on others. */
export async function runtimeFindings(build: LocalBuild): Promise<BuildFinding[]> {
  const { manifest, files, variables } = build
  const { exec, env } = manifest
  // Such a program chooses its own runtime.
  if (!exec || 'PATH' in { ...env, ...exec.env, ...variables } || /\/(node|python|php|ruby)[\d.]*$/.test(exec.command))
    return []
  const packs = (pattern: RegExp): boolean => files.some(({ path }) => pattern.test(path))
  const used: [Runtime, boolean][] = [
    ['node', runsNode(build) && !packs(/^node_modules\/node\//)],
    ['python', !runsNode(build) && packs(/\.py$/)],
    ['php', packs(/\.php$/)],
    ['ruby', packs(/\.r[bu]$/)],
  ]
  const findings: BuildFinding[] = []
  for (const [runtime, isUsed] of used) if (isUsed) findings.push(...(await versionFindings(build, runtime)))
  return findings
}

/**
 * Finds runtimes that a node's build will lack. None is fatal, because nodes report only what they had when they started. The coordinator
 * and the build decide, and the build installs Node.js itself.
 */
export async function sourceRuntimeFindings(target: Target): Promise<BuildFinding[]> {
  if ('PATH' in target.variables) return []
  const findings: BuildFinding[] = []
  for (const runtime of runtimesOf(target.folder).filter((each) => each !== 'node')) {
    const nodes = await target.nodes()
    const lacking = nodes.filter(({ runtimes }) => runtimes && !runtimes[runtime]).map(({ nodeId }) => nodeId)
    // Only the node that builds needs a compiler.
    if (lacking.length > 0 && (runtime !== 'go' || lacking.length === nodes.length))
      findings.push({
        problem: `the app needs ${RUNTIMES[runtime].title}, which ${firstNames(lacking)} did not report at startup`,
        fix: 'install it there, choose other nodes with "label", or run the app as a container on nodes with Docker',
        remainsWithBuild: true,
      })
    findings.push(...(await versionFindings(target, runtime)))
  }
  return findings
}

/** Lists the pins that a node's own runtimes have to meet. The build fetches Node.js, and reports any pin that is left out. */
export function installedRuntimePins(folder: string): NonNullable<Build['pins']> {
  const installed = runtimesOf(folder).filter((runtime) => runtime !== 'node')

  return installed.flatMap((runtime) =>
    runtimePins(folder, runtime).flatMap(({ file, shown, range }) => {
      const title = `${RUNTIMES[runtime].title} ${shown}`
      const isUsable = range !== undefined && Math.max(range.length, title.length) <= PIN_CHARACTERS_MAX
      return isUsable ? { runtime, range, file, title } : []
    }),
  )
}

async function versionFindings(target: Target, runtime: Runtime): Promise<BuildFinding[]> {
  for (const { file, shown, range = '*' } of runtimePins(target.folder, runtime)) {
    const others = (await target.nodes()).flatMap(({ nodeId, runtimes: installed }) => {
      const version = validRange(installed?.[runtime] ?? '*')
      return version === null || intersects(range, version) ? [] : `${nodeId} has ${installed?.[runtime]}`
    })
    if (others.length === 0) continue
    const problem = `${file} asks for ${RUNTIMES[runtime].title} ${shown}, but ${firstNames(others)}`
    return [
      { problem, fix: `install that version on the nodes, or correct ${file}`, remainsWithBuild: runtime !== 'node' },
    ]
  }
  return []
}
