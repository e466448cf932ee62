import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { proposeProject } from '../../../src/project-file/init/propose-project.ts'
import { parseProjectFile } from '../../../src/project-file/project/project-file.ts'
import { fc } from '../../support/fast-check.ts'
import { fakeUser } from '../cli/fake-context.ts'

const NUMBER = fc.stringMatching(/^-?[1-9]\d{0,22}(\.\d{0,3}0)?(e\d)?$/)
const PIECES = [
  ...'a1 \n\t"\'#:=\\,[{}$é\u00a0'.split(''),
  '= 1.0',
  '"""',
  ' # ',
  '---',
  'a long run of words '.repeat(3),
]
const TEXT = fc.string({ unit: fc.constantFrom(...PIECES), minLength: 1 })
const SAVED = fc.constantFrom<(text: string) => string | Buffer>(
  (text) => text,
  (text) => `\ufeff${text.replaceAll('\n', '\r\n')}`,
  (text) => Buffer.from(`\ufeff${text}`, 'utf16le'),
)

/** For each file, the other values that it allows without quotes, and how it lists variables. */
const FORMATS: Record<string, [bare: string[], write: (values: string[]) => string]> = {
  'render.yaml': [
    ['01234', '0x1F', '0o17', '+49', '.5', '1.', '.inf', 'True', 'FALSE', 'no', '2024-01-02', '12:30'],
    (values) =>
      `services:\n- type: web\n  name: web\n  envVars:\n${values.map((value, at) => `  - key: V${at}\n    value: ${value} # it's 1\n`).join('')}`,
  ],
  'fly.toml': [
    ['0x1F', '1_000', '+49', 'inf', 'true', '2024-01-02', '2024-01-02 03:04:05Z', '12:30:00'],
    (values) => `[env]\n${values.map((value, at) => `V${at} = ${value} # it's 1\n`).join('')}`,
  ],
  'app.json': [
    ['true', '-0', '1E+2'],
    (values) =>
      `{"env":{\n${values.map((value, at) => `"V${at}":${at % 2 ? value : `{"value":${value}}`}`).join(',\n')}}}`,
  ],
}

for (const [file, [bare, write]] of Object.entries(FORMATS))
  test(`the values of ${file} stay as they are written`, async (t) => {
    const { folder } = fakeUser(t)
    writeFileSync(join(folder, 'Procfile'), 'web: sleep 60')
    const variable = fc.oneof(
      fc.oneof(NUMBER, fc.constantFrom(...bare)).map((value) => ({ value, written: value })),
      TEXT.map((value) => ({ value, written: JSON.stringify(value) })),
    )
    let fragile = 0
    await fc.assert(
      fc.asyncProperty(fc.array(variable, { minLength: 1 }), SAVED, async (variables, save) => {
        writeFileSync(join(folder, file), save(write(variables.map(({ written }) => written))))
        const { text } = await proposeProject(folder, { name: 'shop' })
        assert.deepEqual(
          parseProjectFile(text, 'p2p.yaml').services['web']?.env,
          Object.fromEntries(variables.map(({ value }, at) => [`V${at}`, value])),
        )
        fragile += variables.filter(({ written }) => ![written, 'NaN'].includes(String(Number(written)))).length
      }),
      { numRuns: 40 },
    )
    assert.ok(fragile > 5, 'the values include numbers that parsing would change')
  })
