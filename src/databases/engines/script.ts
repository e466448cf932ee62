import { posix } from 'node:path'
import type { DatabaseEngine } from './engine.ts'
import { scriptFile } from './script-file.ts'

/**
 * Returns a script as one text, because a database's container has none of our files. It includes the files that the script names with
 * `. FILE`, `\ir FILE` or `<./FILE`, and has no comment lines.
 */
export function script(path: string): string {
  const other = (name: string): string => script(posix.join(posix.dirname(path), name))
  return scriptFile(path)
    .replace(/^ *(?:#|--) .*\n/gm, '')
    .replace(
      /^(.*)<(\.\/\S+\.sql)(.*)\n/gm,
      (_, before: string, name: string, after: string) => `${before}<<'SQL'${after}\n${other(name)}SQL\n`,
    )
    .replace(/^(?:\.|\\ir) (\S+)\n/gm, (_, name: string) => other(name))
}

/** Loads a dump by passing it to a script. */
export function loadWith(line: string): DatabaseEngine['dumps']['load'] {
  return (run, source) => {
    const env = { P2P_IS_OTHER_SERVICE: source.isOtherService ? '1' : '' }
    return run({ title: 'The load command', line, env, input: source.read(), signal: source.signal })
  }
}
