import assert from 'node:assert/strict'
import { test } from 'node:test'
import { appAdvice } from '../../../../src/runtime/processes/app-advice.ts'
import { readOnlyAdvice } from '../../../../src/runtime/processes/folder-advice.ts'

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

const URL_OF_DB = 'postgresql://{secret:db.user}:{secret:db.password|url}@{uses:db}/app'
const withEnv = (env: Record<string, string>) => ({
  manifest: { web: {} },
  uses: { db: 'shop-db:sql', cache: 'shop-cache:redis' },
  env,
})

test("a driver that insists on TLS is told how to stop, but only for the cluster's own database", () => {
  const inUrl = /db does not offer.*set DATABASE_URL to "\{url:db\}\?sslmode=disable", or turn off/
  const inCode = /db does not offer.*themselves\. Turn off/
  const cases: [line: string, advice: RegExp][] = [
    ['Error: The server does not support SSL connections', inUrl],
    ['connection to server at "127.0.0.1", port 6000 failed: server does not support SSL, but SSL was required', inUrl],
    ['org.postgresql.util.PSQLException: The server does not support SSL.', inUrl],
    ['pq: SSL is not enabled on the server', inUrl],
    ['tls error: server refused TLS connection', inUrl],
    ['ConnectionError: PostgreSQL server at "127.0.0.1:6000" rejected SSL upgrade', inCode],
    ['Error: Server does not support secure connection', inCode],
    ['ERROR 2026 (HY000): TLS/SSL error: SSL is required, but the server does not support it', inCode],
    ['SSL Connection required, but not provided by server.', inCode],
    ['redis.exceptions.ConnectionError: [SSL: WRONG_VERSION_NUMBER] wrong version number', /cache does not offer/],
    ['smtplib: [SSL: WRONG_VERSION_NUMBER] wrong version number', /^$/],
    ['SmtpException: Server does not support secure connections.', /^$/],
  ]
  for (const [line, advice] of cases) {
    assert.match(appAdvice(line, withEnv({ DATABASE_URL: URL_OF_DB })) ?? '', advice, line)
    assert.equal(appAdvice(line, { manifest: { web: {} } }), undefined, line)
    assert.doesNotMatch(appAdvice(line, withEnv({ DATABASE_URL: `${URL_OF_DB}?sslmode=disable` })) ?? '', /sslmode/)
  }
})

test('an app that sends no password is told so', () => {
  const lines = [
    'ReplyError: NOAUTH Authentication required.',
    'redis.exceptions.AuthenticationError: Authentication required.',
    'psycopg2.OperationalError: connection to server at "127.9.1.2", port 5432 failed: fe_sendauth: no password supplied',
    'Error: SASL: SCRAM-SERVER-FIRST-MESSAGE: client password must be a string',
    'The server requested SCRAM-based authentication, but no password was provided.',
    "Access denied for user 'app_1'@'127.0.0.1' (using password: NO)",
    'MongoServerError: Command find requires authentication',
  ]
  for (const line of lines) assert.match(appAdvice(line, withEnv({})) ?? '', /sent no password/, line)
  assert.equal(appAdvice("Access denied for user 'a'@'b' (using password: YES)", withEnv({})), undefined)
})

test('a usual port that cannot be reached, and a certificate that is not trusted, are explained', () => {
  const usedDatabases = { 'shop-db:sql': { port: 5432, needsUsualPort: true, acceptsTls: true } } as const
  const program = { ...withEnv({}), usedDatabases }
  const container = { ...program, manifest: { container: {} } }

  assert.match(appAdvice('Error: connect ECONNREFUSED 127.9.1.2:5432', program) ?? '', /not offer port 5432.*db\.port/)
  assert.match(
    appAdvice('Error: connect ETIMEDOUT 172.17.0.1:5432', container) ?? '',
    /firewall.*db\.port.*"sudo ufw allow in on br-\+ to 172\.17\.0\.1 port 5432 proto tcp"/,
  )
  assert.equal(appAdvice('Error: connect ETIMEDOUT 172.17.0.1:61234', container), undefined)
  assert.match(appAdvice('Error: self-signed certificate', program) ?? '', /connection to db.*not trust/)
  assert.equal(appAdvice('Error: self-signed certificate', withEnv({})), undefined)
})

test('advice for a refused connection to localhost leaves out what is already set', () => {
  const adviceWith = (env: Record<string, string>) =>
    appAdvice('Error: connect ECONNREFUSED 127.0.0.1:5432', withEnv(env)) ?? ''
  assert.match(adviceWith({ DATABASE_URL: URL_OF_DB }), /ignores DATABASE_URL.*\{url:db\.host\}.*PGHOST/)
  assert.doesNotMatch(adviceWith({ DATABASE_URL: URL_OF_DB }), /\{url:db\}|database: /)
  assert.doesNotMatch(adviceWith({ PGPORT: '{uses:db.port}' }), /PGHOST/)
  assert.match(adviceWith({ DB_HOST: '{uses:db.host}' }), /No variable has the port of db/)
})
