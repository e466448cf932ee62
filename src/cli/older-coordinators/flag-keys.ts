import { SERVICE } from '../../project-file/project/service-keys.ts'

/* A coordinator before 3.5 words its advice for flags only. */

const KEY_OF_FLAG: Readonly<Record<string, string>> = {
  host: 'hosts',
  secret: 'secrets',
  'no-release': 'release: false',
}
/** A flag within a command, such as `p2p start web --node a`, is matched with that command so that it stays. */
const FLAG = /\bp2p (?!deploy)[a-z]+(?: [\w./=<>-]+)*|(?<![\w-])--([a-z-]+)/g

function keyOf(flag: string | undefined): string | undefined {
  return flag !== undefined && Object.hasOwn(SERVICE.shape, flag) ? flag : KEY_OF_FLAG[flag ?? '']
}

/** Rewrites a message about flags for the keys of `p2p.yaml`. Flags that are not keys, such as `--force`, stay. */
export function withKeys(message: string): string {
  return message.replaceAll(FLAG, (match, flag: string | undefined) => (keyOf(flag) ? `"${keyOf(flag)}"` : match))
}
