import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ApiHost } from '../../../src/api/types.ts'
import { loginWarnings } from '../../../src/gateway/contract/host-lines.ts'

function warningFor(added: Partial<ApiHost>): string {
  const guarded = { host: 'news.example', service: 'news-web', login: 'operator' }
  const hosts = [guarded, { host: 'extra.example', service: 'news-web', ...added }]
  return loginWarnings(hosts as ApiHost[], ['news-web', 'news-api'])
}

test('a public host of a service that has a login gets a warning with the fix', () => {
  assert.match(warningFor({}), /without the login of news.example.*p2p hosts set extra.example --login operator\n$/)
})

test('a host with its own protection, path, port or service gets none', () => {
  const hosts: Partial<ApiHost>[] = [
    { login: 'viewer' },
    { has_password: true },
    { host: 'extra.example/hooks' },
    { port: 'api' },
    { service: 'news-api' },
  ]
  for (const host of hosts) assert.equal(warningFor(host), '')
})
