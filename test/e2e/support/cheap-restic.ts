/* Runs the real restic, and gives each repository that it creates in a directory or on a node a key that is cheap to derive. */
import assert from 'node:assert/strict'
import { hash } from 'node:crypto'
import { chmodSync, writeFileSync } from 'node:fs'
import { isAbsolute, join } from 'node:path'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { cheapKeyOf, useCheapKey } from './cheap-restic-key.ts'
import type { Cleanup } from './node-process.ts'

/** restic first tries the key whose name starts with this, if there is one. */
const KEY_HINT = '000'

/** @returns a directory to put in PATH in place of `directory`, which has the real program */
export function cheapRestic(t: Cleanup, directory: string): string {
  const own = temporaryDirectory(t, 'p2p-restic-')
  const script = `#!/bin/sh
export PATH='${directory}':"$PATH" RESTIC_KEY_HINT=${KEY_HINT}
[ "$2" = init ] || exec restic "$@"
restic "$@" && exec '${process.execPath}' --conditions=source '${import.meta.filename}'
`
  writeFileSync(join(own, 'restic'), script, { mode: 0o755 })
  chmodSync(own, 0o755)
  return own
}

/** A node lets its peers only add files, so the first key stays. */
async function addCheapKey(repository: string, password: string): Promise<void> {
  const text = cheapKeyOf(repository, password)
  const fields = JSON.parse(text) as object
  let key = text
  for (let attempt = 0; !hash('sha256', key).startsWith(KEY_HINT); attempt++)
    key = JSON.stringify({ ...fields, username: String(attempt) })

  const url = new URL(repository.slice('rest:'.length))
  const headers = { authorization: `Basic ${btoa(`${url.username}:${url.password}`)}` }
  const response = await fetch(`${url.origin}/keys/${hash('sha256', key)}`, { method: 'POST', headers, body: key })
  assert.equal(response.status, 200)
}

if (import.meta.main) {
  const { RESTIC_REPOSITORY: repository = '', RESTIC_PASSWORD: password = '' } = process.env
  if (isAbsolute(repository)) useCheapKey(repository, password)
  else if (repository.startsWith('rest:')) await addCheapKey(repository, password)
}
