import assert from 'node:assert/strict'
import { test } from 'node:test'
import { differingAccounts } from '../../../../src/backups/coordinator/data-directories.ts'
import type { DataDirectory } from '../../../../src/deploy/coordinator/data-directories.ts'

const NAME = 'MYSQL_PASSWORD'
const files = { key: '{secret:key}' }

/** The ways to give a container its password, with the content of its secret. */
const WAYS: Record<string, (password: string) => [container: object, secret: string]> = {
  variable: (password) => [{ env: { [NAME]: password } }, ''],
  placeholder: (password) => [{ env: { [NAME]: '{secret:key}' } }, password],
  'secret with variables': (password) => [{ envSecret: 'key' }, JSON.stringify({ [NAME]: password })],
  file: (password) => [{ env: { [`${NAME}_FILE`]: '/run/secrets/key' }, files }, `${password}\n`],
  'mounted file': (password) => [{ env: { [`${NAME}_FILE`]: '/key' }, files, fileMounts: { '/key': 'key' } }, password],
}

function differing(...services: [container: object, secret: string][]): string[] {
  const directory = (id: string) =>
    ({ services: ['db'], deployment: { artifact: id, secrets: { key: id } } }) as unknown as DataDirectory
  const get = (id: string) => ({ manifest: { container: { image: 'mysql:9', ...services[Number(id)]?.[0] } } }) as never
  const secretValue = (id: string) => services[Number(id)]?.[1]
  return differingAccounts(directory('0'), directory('1'), { artifacts: { get }, secretValue })
}

test('compares the passwords of two databases, however each is given', () => {
  for (const [first, own] of Object.entries(WAYS)) {
    for (const [second, other] of Object.entries(WAYS)) {
      assert.deepEqual(differing(own('a'), other('a')), [], `${first}, ${second}`)
      assert.deepEqual(differing(own('a'), other('b')), [NAME], `${first}, ${second}`)
    }
  }
})
