import assert from 'node:assert/strict'
import { test } from 'node:test'
import { redactCommand } from '../../../src/base/secrets/redact-command.ts'

test('redacts recognisable passwords, as arguments and in a script', () => {
  for (const line of [
    'tool --password § books',
    'tool --db-password=§ books',
    'env PGPASSWORD=§ psql -p 5432',
    'psql postgres://shop:§@db/shop',
    'mysql -u root -p§ shop',
    'mongosh -u root -p § shop',
    'redis-cli -a § ping',
    'curl -u ada:§ http://localhost/',
  ]) {
    const typed = line.replace('§', 'hunter2')
    const shown = line.replace('§', '[redacted]')
    assert.equal(redactCommand(typed.split(' ')), shown)
    assert.equal(redactCommand(['sh', '-c', typed]), `sh -c ${shown}`)
  }
  for (const [words, shown] of [
    [['tool', '--token', 'two words', 'x'], 'tool --token [redacted] x'],
    [['sh', '-c', "PGPASSWORD='two words' psql"], 'sh -c PGPASSWORD=[redacted] psql'],
    [['psql', '-c', "ALTER USER a PASSWORD 'b c'"], 'psql -c ALTER USER a PASSWORD [redacted]'],
    [['curl', '-H', 'Authorization: Bearer abc', 'x'], 'curl -H Authorization: Bearer [redacted] x'],
    [['curl', '-d', '{"password":"abc"}'], 'curl -d {"password":[redacted]}'],
  ] as const) {
    assert.equal(redactCommand(words), shown)
  }
})

test('keeps other arguments and references to variables', () => {
  for (const words of [
    ['mkdir', '-p', 'uploads'],
    ['mysql', '-p', 'shop'],
    ['psql', '--no-password', 'shop'],
    ['manage', 'reset-password', 'ada', '--password-file', 'a.txt'],
    ['sh', '-c', 'PGPASSWORD="$PASSWORD" psql'],
  ]) {
    assert.equal(redactCommand(words), words.join(' '))
  }
})
