import assert from 'node:assert/strict'
import { test } from 'node:test'
import { appAdvice } from '../../../../src/service/processes/app-advice.ts'
import { readOnlyAdvice } from '../../../../src/service/processes/folder-advice.ts'

test('advice names a setting only if the line proves the mistake', () => {
  const cases: [line: string, advice: RegExp][] = [
    ['Error: connect ECONNREFUSED ::1:5432', /\{url:db\}.*postgres/],
    ['connection to server at "localhost" (127.0.0.1), port 5432 failed: Connection refused', /postgres/],
    ['dial tcp [::1]:6379: connect: connection refused', /redis/],
    ['Error: connect ECONNREFUSED 127.0.0.1:4000', /"uses/],
    ['Error: connect ECONNREFUSED 192.0.2.1:5432', /^$/],
    ['Connected to localhost:5432', /^$/],
    ['error: relation "orders" does not exist', /"release/],
    ['error: role "shop" does not exist', /^$/],
    ["Invalid HTTP_HOST header: 'a.example'. You may need to add 'a.example' to ALLOWED_HOSTS.", /rejects this host/],
    ["Error: ENOENT: no such file or directory, mkdir '/srv/app/uploads'", /\[uploads:uploads\]/],
    ["Error: ENOENT: no such file or directory, mkdir 'uploads'", /\[uploads:uploads\]/],
    ["Error: EACCES: permission denied, open '/srv/app/data/a.json'", /\[data:data\]/],
    ["Error: ENOENT: no such file or directory, open '/srv/app/data/a.json'", /^$/],
    ['sh: 1: /srv/app/bin/start: Permission denied', /^$/],
    ['SqliteError: unable to open database file', /SQLite.*volume/],
  ]
  for (const [line, advice] of cases)
    assert.match(appAdvice(line, { manifest: { web: {} } }) ?? readOnlyAdvice(line, '/srv/app') ?? '', advice, line)
  assert.equal(appAdvice('ERROR:  relation "orders" does not exist', { manifest: {} }), undefined)
})
