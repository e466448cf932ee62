import assert from 'node:assert/strict'
import { test } from 'node:test'
import { levelOfText } from '../../../../../src/runtime/processes/output/line-level.ts'

test('finds the level in common log formats', () => {
  const lines: Record<string, string | undefined> = {
    'ERROR:root:no such order': 'ERROR',
    '2026-03-01 10:00:00,123 - shop.db - WARNING - slow query': 'WARNING',
    'INFO:     10.0.0.1:51000 - "GET / HTTP/1.1" 200 OK': 'INFO',
    '2026/03/01 10:00:00 [error] 31#31: *1 open() "/srv/x" failed (2: No such file or directory)': 'ERROR',
    '2026/03/01 10:00:00 [emerg] 1#1: bind() to 0.0.0.0:80 failed': 'CRITICAL',
    '[2026-03-01 10:00:00 +0000] [7] [CRITICAL] WORKER TIMEOUT (pid:9)': 'CRITICAL',
    '2026-03-01T10:00:00.000Z ERROR 1 --- [           main] o.s.boot.SpringApplication : failed': 'ERROR',
    '10:00:00.000 [http-nio-8080-exec-1] WARN  org.shop.Cart - empty': 'WARNING',
    'time=2026-03-01T10:00:00.000Z level=ERROR msg="no route" err="x"': 'ERROR',
    'ts=2026-03-01T10:00:00.000Z caller=main.go:12 level=info msg=ready': 'INFO',
    'E0301 10:00:00.000000       1 main.go:12] lost the lease': 'ERROR',
    '2026-03-01 10:00:00.000 UTC [71] LOG:  database system is ready to accept connections': 'INFO',
    '2026-03-01 10:00:00.000 UTC [71] FATAL:  role "ada" does not exist': 'CRITICAL',
    '[2026-03-01T10:00:00Z DEBUG shop::cart] opened': 'DEBUG',
    'warn --- http address - http://localhost:4873/': 'WARNING',
    'error: cannot pay': 'ERROR',
    '[71] 2026/03/01 10:00:00.000000 [INF] Server is ready': 'INFO',
    '2026-03-01 10:00:00 0 [Note] InnoDB: Loading buffer pool(s)': 'INFO',
    '10:00AM WRN no licence component=shop': 'WARNING',
    '[2026-03-01 10:00:00] production.ERROR: no such order {"id":12}': 'ERROR',
    '[Sun Mar 01 10:00:00.123456 2026] [core:error] [pid 7:tid 9] no such file': 'ERROR',
    '2026-03-01 10:00:00.000 CET [71] ada@shop ERROR:  no such table': 'ERROR',
    'E, [2026-03-01T10:00:00.123456 #71] ERROR -- : no such order': 'ERROR',
    '<4>the lease ends soon': 'WARNING',
    '2026-03-01 10:00:00.000000 I | embed: ready to serve client requests': 'INFO',
    '2026-03-01 10:00:00.000000 E | rafthttp: failed to dial': 'ERROR',
    '71:M 01 Mar 2026 10:00:00.123 # Memory overcommit must be enabled': 'WARNING',
    '71:M 01 Mar 2026 10:00:00.123 * Ready to accept connections': 'INFO',
    'fail: Shop.Worker[0]': 'ERROR',
    'PHP Fatal error:  Uncaught Exception: no such order': 'ERROR',
  }
  for (const [line, level] of Object.entries(lines)) assert.equal(levelOfText(line), level, line)
})

test('does not mistake a word in the message for a level', () => {
  for (const line of [
    'error rates are low',
    'Order 12 has no ERROR',
    'info desk opened',
    'the log: nothing',
    'sent 3 alerts',
    '',
    'checkout ready',
    'shop.error: opened',
    '<b>3</b>',
  ]) {
    assert.equal(levelOfText(line), undefined, line)
  }
})
