import type { z } from 'zod'
import { PRIVILEGE } from '../../base/services/privileges.ts'
import type { GRANTED } from './permissions.ts'

/** Converts words such as `net` and `read=/srv` to the permissions of a request. */
export function parseGrants(words: readonly string[]): { granted: z.output<typeof GRANTED>; invalid: string[] } {
  const granted: z.output<typeof GRANTED> = { net: false, child_process: false, read: [], write: [] }
  const invalid: string[] = []

  for (const word of words) {
    const [, kind, path] = /^(read|write)=(\/.*|[A-Za-z]:[\\/].*)$/.exec(word) ?? []
    if (word === 'net') granted.net = true
    else if (word === 'childProcess') granted.child_process = true
    else if (word === 'subject') granted.subject = true
    else if (PRIVILEGE.test(word)) granted.privileges = [...new Set([...(granted.privileges ?? []), word])]
    else if (kind !== undefined && path !== undefined) granted[kind as 'read' | 'write'].push(path)
    else invalid.push(word)
  }
  return { granted, invalid }
}
