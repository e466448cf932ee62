/* A check for whether a file exists leaves no trace. So a search of the code has to show where a build may have looked. */
import { readFileSync, statSync } from 'node:fs'
import { posix } from 'node:path'

const SEARCHED_BYTES_MAX = 1_024 * 1_024
/** The name after "..", in a path or among the arguments of a function that joins paths. */
const NAME_ABOVE = /\.\.[/\\,+\s"'`]{1,16}(?=([^/\\,;:|&<>()\s"'`]{1,255}))/g
/** A name between quotes or slashes, which may be joined to a path that was computed elsewhere. */
const NAME_IN_PATH = /[/\\"'`]([^/\\\s"'`]{1,255})(?=[/\\"'`\s]|$)/g

/**
 * Returns the units of a repository whose names appear as part of a path.
 * @param files absolute paths
 * @param commands further text to search
 */
export function namedUnits(
  units: readonly string[],
  files: readonly string[],
  commands: readonly string[] = [],
): string[] {
  const above = new Set<string>()
  const inPaths = new Set<string>()
  const search = (code: string): void => {
    for (const [, name = ''] of code.matchAll(NAME_ABOVE)) above.add(name)
    for (const [, name = ''] of code.matchAll(NAME_IN_PATH)) inPaths.add(name)
  }

  commands.forEach(search)
  for (const file of files) {
    const content = statSync(file).size <= SEARCHED_BYTES_MAX ? readFileSync(file) : undefined
    if (content && !content.includes(0)) search(content.toString())
  }

  return units.filter((unit) => inPaths.has(posix.basename(unit)) || unit.split('/').some((name) => above.has(name)))
}
