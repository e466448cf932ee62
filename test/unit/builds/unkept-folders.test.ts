import assert from 'node:assert/strict'
import { test } from 'node:test'
import { unkeptFolderWarnings } from '../../../src/builds/detect/unkept-folders.ts'
import { writeFolder } from '../bundles/archive/support.ts'
import { fakeUser } from '../cli/fake-context.ts'

test('names the volumes that an app needs without its Dockerfile', async (t) => {
  const { folder } = fakeUser(t)
  for (const [instruction, code, volumes] of [
    ['VOLUME /app/boards/', '', 'data:boards'],
    ['VOLUME ["/app/a", "/app/b/c", "/tmp", "/app"]', '', 'data:a, data2:b/c'],
    ['', "const path = './data'; fs.writeFile(path)", 'data:data'],
    ['', "const path = './data'; fs.readFile(path)", undefined],
  ] as const) {
    await writeFolder(folder, {
      Dockerfile: `FROM node\nWORKDIR /app\n${instruction}`,
      'a.js': code,
      '.gitignore': 'data',
    })
    assert.equal(/volumes: \[(.*)\]/.exec(unkeptFolderWarnings(folder, ['a.js']).join())?.[1], volumes)
  }
})
