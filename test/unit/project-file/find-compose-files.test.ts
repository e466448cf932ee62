import assert from 'node:assert/strict'
import { delimiter } from 'node:path'
import { test } from 'node:test'
import type { CliContext } from '../../../src/client/context.ts'
import { findComposeFiles } from '../../../src/project-file/compose/find-compose-files.ts'
import { folderWith } from '../bundles/image/support.ts'

const BOTH = { 'compose.yaml': '', 'compose.override.yaml': '' }

test('finds the files that Compose would read, and says which it uses or leaves out', async (t) => {
  const cases: [files: Record<string, string>, target: string | undefined, found: string[], said: RegExp][] = [
    [BOTH, undefined, Object.keys(BOTH), /^Using compose\.yaml, compose\.override\.yaml/],
    [BOTH, '.', Object.keys(BOTH), /^Using/],
    [BOTH, 'compose.yaml', ['compose.yaml'], /add --merge compose\.override\.yaml/],
    [
      { ...BOTH, '.env': `COMPOSE_FILE=a.yml${delimiter}b.yml` },
      undefined,
      ['a.yml', 'b.yml'],
      /^Using a\.yml, b\.yml/,
    ],
    [{ 'docker-compose.yml': '', '.env/bin/python': '', Dockerfile: '' }, undefined, ['docker-compose.yml'], /^Using/],
    [{ ...BOTH, Dockerfile: '' }, '.', [], /^compose\.yaml is not used/],
    [{ ...BOTH, 'manifest.json': '{}' }, '.', [], /^compose\.yaml is not used/],
    [BOTH, 'a-service', [], /^$/],
  ]
  for (const [files, target, found, said] of cases) {
    let text = ''
    const stderr = { write: (part: string) => (text += part) }
    const cli = { workingDirectory: folderWith(t, files), environment: {}, stderr } as unknown as CliContext
    assert.deepEqual(await findComposeFiles(cli, target), found)
    assert.match(text, said)
  }
})
