import { dockerfileError, type DockerfilePlan } from './stages.ts'
import type { Instruction } from './syntax.ts'

/**
 * Writes a Dockerfile that names its base images by their tags in the builder, and has no parser directives. Each instruction keeps its line.
 * @param isCurrent whether Docker is version 26 or later
 * @throws {DeployError} P2P_BUNDLE_FOLDER_INVALID with the line and the fix
 */
export function forBuildKit({ file, globals, stages }: DockerfilePlan, isCurrent: boolean): string {
  const requireCurrent = (at: Instruction, what: string | false): void => {
    if (!isCurrent && what !== false)
      throw dockerfileError(file, at, `${what} needs Docker 26 or later. Upgrade the node's Docker, or remove it`)
  }
  const instructions = stages.flatMap(({ from, tag, base, steps }) => {
    requireCurrent(from, base.hasTriggers && 'a base image with ONBUILD instructions')
    for (const step of steps) requireCurrent(step, newFeatureOf(step))
    return [{ ...from, flags: [], text: `${base.tag} AS ${tag}` }, ...steps]
  })
  const lines: string[] = []
  for (const { line, keyword, flags, text, heredoc } of [...globals, ...instructions]) {
    // `--link` only affects caching.
    const options = flags
      .filter(([name]) => isCurrent || name !== 'link')
      .map(([name, value]) => `--${name}${value && '='}${/\s/.test(value) ? `"${value}"` : value}`)
    lines[line - 1] = [keyword, ...options, text].join(' ')
    for (const [index, each] of heredoc.entries()) lines[line + index] = each
  }
  return `${lines.join('\n')}\n`
}

/**
 * In an earlier BuildKit, a step can leave its container by mounting a subfolder of a cache (CVE-2024-23651). So that is refused, as is anything
 * in which such a mount could hide.
 */
function newFeatureOf({ keyword, flags, text, heredoc }: Instruction): string | false {
  if (heredoc.length > 0) return 'this here-document'
  if (keyword === 'ONBUILD') return keyword
  const isSafe = (value: string): boolean =>
    /^[\w=,.:/@~-]*$/.test(value) && !(/type=cache/i.test(value) && /(source|src)=/i.test(value))
  const isPlain = flags.every(([, value]) => isSafe(value)) && /^(?!-)[!-~]/.test(text)
  return keyword === 'RUN' && !isPlain && 'this option of RUN'
}
