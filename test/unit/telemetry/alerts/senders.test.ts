import assert from 'node:assert/strict'
import { once } from 'node:events'
import { chmodSync, existsSync, readFileSync, writeFileSync } from 'node:fs'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { describe, test, type TestContext } from 'node:test'
import { systemClock } from '../../../../src/platform/index.ts'
import { alertMessage } from '../../../../src/telemetry/alerts/alert-message.ts'
import { PartialRejection } from '../../../../src/telemetry/alerts/send/alert-sender.ts'
import { alertSenders } from '../../../../src/telemetry/alerts/send/alert-senders.ts'
import { createEmail } from '../../../../src/telemetry/alerts/send/email.ts'
import { createScript } from '../../../../src/telemetry/alerts/send/script.ts'
import { createWebhook, signature } from '../../../../src/telemetry/alerts/send/webhook.ts'
import { createTestAuthority } from '../../transport/certificates.ts'
import { SILENCE, smtpServer } from './smtp-server.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { formatOf } from '../../../../src/telemetry/alerts/send/webhook-formats.ts'

const ALERT = {
  id: 'service/hello',
  rule: 'service',
  severity: 'error',
  title: 'Service hello fails\r\nBcc: all@example.org on w1',
  detail: 'it ended with exit code 1: "; rm -rf / $(id)',
  remedy: 'Read its log.',
  nodeId: 'w1',
  service: 'hello',
  sinceMs: 1_770_000_000_000,
} as const
const MESSAGE = alertMessage('fired', ALERT, { cluster: 'c1', delivery: 'd1', nowMs: 1_770_000_060_000 })
const soon = (): AbortSignal => AbortSignal.timeout(10_000)
const clock = { ...systemClock, wallMs: () => 1_770_000_060_000 }

async function webServer(
  t: TestContext,
  handler: (request: IncomingMessage & { body: string }, response: ServerResponse) => void,
) {
  const server = createServer((request, response) => {
    const chunks: Buffer[] = []
    request.on('data', (chunk: Buffer) => chunks.push(chunk))
    request.on('end', () => handler(Object.assign(request, { body: Buffer.concat(chunks).toString() }), response))
  })
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  t.after(() => {
    server.closeAllConnections()
    server.close()
  })
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
}

describe('a webhook', () => {
  test('receives the message once, as signed JSON', async (t) => {
    const got: { headers: IncomingMessage['headers']; body: string }[] = []
    const url = await webServer(t, ({ headers, body }, response) => {
      got.push({ headers, body })
      response.writeHead(204).end()
    })
    await createWebhook({ clock }, { url: `${url}/hook?token=secret`, secret: 'key' }).send(MESSAGE, soon())
    const [request] = got
    assert.deepEqual(JSON.parse(request?.body ?? ''), JSON.parse(JSON.stringify(MESSAGE)))
    assert.equal(request?.headers['content-type'], 'application/json')
    assert.equal(request?.headers['p2p-delivery'], 'd1')
    assert.equal(
      request?.headers['p2p-signature'],
      `t=1770000060,v1=${signature('key', 1_770_000_060, request?.body ?? '')}`,
    )
    assert.equal(got.length, 1)
    await createWebhook({ clock }, { url }).send(MESSAGE, soon())
    assert.equal(got[1]?.headers['p2p-signature'], undefined)
  })

  test('uses a signature that matches an independent computation', () => {
    assert.equal(signature('key', 1, '{}'), '1ba6b8171186efc613e8bcc0cbdab2748f24984d7c5a84faa2637afa0e40d224')
    assert.notEqual(signature('key', 1, '{}'), signature('key', 2, '{}'))
    assert.notEqual(signature('key', 1, '{}'), signature('other', 1, '{}'))
  })

  for (const status of [301, 400, 404, 500, 503]) {
    test(`fails on status ${status} without following redirects or revealing its secret path`, async (t) => {
      let requests = 0
      const url = await webServer(t, (_request, response) => {
        requests++
        response.writeHead(status, { location: '/elsewhere' }).end('x'.repeat(1_000))
      })
      await assert.rejects(
        createWebhook({ clock }, { url: `${url}/secret-path` }).send(MESSAGE, soon()),
        (error: Error) => {
          assert.match(error.message, new RegExp(`responded with status ${status}$`))
          assert.doesNotMatch(error.message, /secret-path/)
          return true
        },
      )
      assert.equal(requests, 1)
    })
  }

  test('counts as delivered when an endless response is cut off', async (t) => {
    let sent = 0
    const url = await webServer(t, (_request, response) => {
      response.writeHead(200)
      const more = (): void => {
        while (!response.destroyed && response.write(Buffer.alloc(65_536))) sent += 65_536
      }
      response.on('drain', more)
      more()
    })
    await createWebhook({ clock }, { url }).send(MESSAGE, soon())
    assert.ok(sent < 50_000_000)
  })

  test('aborts on the signal when it hangs, and fails when the connection is refused or closed', async (t) => {
    const arrived = Promise.withResolvers<void>()
    const hanging = await webServer(t, () => arrived.resolve())
    const aborting = new AbortController()
    const sending = createWebhook({ clock }, { url: hanging }).send(MESSAGE, aborting.signal)
    await arrived.promise
    aborting.abort(new Error('no response within 30 s'))
    await assert.rejects(sending, { message: 'no response within 30 s' })
    const rude = await webServer(t, (request) => request.socket.destroy())
    await assert.rejects(createWebhook({ clock }, { url: rude }).send(MESSAGE, soon()), /other side closed|ECONNRESET/)
    await assert.rejects(createWebhook({ clock }, { url: 'http://127.0.0.1:1/' }).send(MESSAGE, soon()), /ECONNREFUSED/)
  })
})

describe('an email', () => {
  const options = {
    host: '127.0.0.1',
    security: 'none',
    from: 'p2p@example.org',
    to: ['a@example.org', 'b@example.org'],
  } as const

  test('reaches all recipients as plain text, whatever a service puts in the subject', async (t) => {
    const { port, mails } = await smtpServer(t)
    await createEmail({ ...options, port, user: 'p2p', password: 'pass' }).send(MESSAGE, soon())
    const [mail] = mails
    assert.deepEqual(mail?.to, ['a@example.org', 'b@example.org'])
    assert.equal(mail?.auth, '\0p2p\0pass')
    assert.match(mail?.from ?? '', /<p2p@example\.org>/)
    const body = mail?.text ?? ''
    const head = body.split('\n\n')[0] as string
    assert.match(head, /^Subject: \[p2p c1\] ALERT: Service hello fails Bcc: all@example\.org on w1$/m)
    assert.doesNotMatch(head, /^Bcc:/m)
    assert.match(head, /^Auto-Submitted: auto-generated$/m)
    assert.match(body, /What to do: Read its log\./)
  })

  test('fails without revealing the password when the server rejects it at any stage', async (t) => {
    for (const [command, answer] of [
      ['greeting', '554 no'],
      ['AUTH', '535 wrong'],
      ['RCPT', '550 nobody'],
      ['DATA', '451 later'],
    ] as const) {
      const { port, mails } = await smtpServer(t, (line) => (line.startsWith(command) ? answer : undefined))
      await assert.rejects(
        createEmail({ ...options, port, user: 'p2p', password: 'hidden-pass' }).send(MESSAGE, soon()),
        (error: Error) => {
          assert.doesNotMatch(error.message, /hidden-pass/)
          return true
        },
      )
      assert.equal(mails.length, 0, command)
    }
  })

  test("names the rejected recipients and the server's response on partial delivery", async (t) => {
    const { port, mails } = await smtpServer(t, (line) =>
      line.startsWith('RCPT TO:<b@') ? '550 5.1.1 no such user' : undefined,
    )
    await assert.rejects(createEmail({ ...options, port }).send(MESSAGE, soon()), (error: Error) => {
      assert.ok(error instanceof PartialRejection)
      assert.match(error.message, /b@example\.org \(550 5\.1\.1 no such user\)/)
      assert.doesNotMatch(error.message, /a@example/)
      return true
    })
    assert.deepEqual(mails[0]?.to, ['a@example.org'])
  })

  test('aborts on the signal when the server is silent', async (t) => {
    const said = Promise.withResolvers<void>()
    const { port } = await smtpServer(t, (line) => {
      if (line !== 'greeting') said.resolve()
      return line === 'greeting' ? undefined : SILENCE
    })
    const aborting = new AbortController()
    const sending = createEmail({ ...options, port }).send(MESSAGE, aborting.signal)
    await said.promise
    aborting.abort(new Error('no response within 30 s'))
    await assert.rejects(sending, { message: 'no response within 30 s' })
  })

  for (const mode of ['tls', 'starttls'] as const) {
    test(`sends credentials only after encryption with ${mode}`, async (t) => {
      const authority = await createTestAuthority()
      const { keyPem: key, certificateChainPem: cert } = await authority.issue({ nodeId: 'mail' })
      const { port, mails, commands } = await smtpServer(t, undefined, { mode, key, cert })
      const secure = { ...options, security: mode, port, user: 'u', password: 'p', ca: authority.trustPem }
      await createEmail(secure).send(MESSAGE, soon())
      assert.deepEqual(mails[0]?.to, ['a@example.org', 'b@example.org'])
      assert.equal(mails[0]?.auth, '\0u\0p')
      const plain = commands.filter((line) => !line.startsWith('TLS ')).map((line) => line.slice(0, 8))
      assert.deepEqual(plain, mode === 'tls' ? [] : ['EHLO [12', 'STARTTLS'])
    })

    test(`is not sent with ${mode} if the server's certificate is untrusted or for another name`, async (t) => {
      const authority = await createTestAuthority()
      const { keyPem: key, certificateChainPem: cert } = await authority.issue({
        nodeId: 'mail',
        names: [{ type: 'dns', value: 'other.example' }],
      })
      const { port, mails, commands } = await smtpServer(t, undefined, { mode, key, cert })
      const secure = { ...options, security: mode, port, user: 'u', password: 'p' }
      await assert.rejects(createEmail(secure).send(MESSAGE, soon()), /certificate/)
      const isKnown = { ...secure, ca: authority.trustPem }
      await assert.rejects(createEmail(isKnown).send(MESSAGE, soon()), /altnames/)
      assert.equal(mails.length, 0)
      assert.ok(!commands.some((line) => line.includes('AUTH')))
    })
  }

  test('is not sent unencrypted when TLS is required', async (t) => {
    const { port, mails, commands } = await smtpServer(t)
    await assert.rejects(
      createEmail({ ...options, security: 'starttls', port, user: 'u', password: 'p' }).send(MESSAGE, soon()),
    )
    assert.equal(mails.length, 0)
    assert.ok(!commands.some((line) => line.startsWith('AUTH')))
  })
})

/** Polls for a condition set by another process. The test times out if it never holds. */
async function until(holds: () => boolean): Promise<void> {
  const limit = soon()
  while (!holds()) {
    limit.throwIfAborted()
    await new Promise((resolve) => setImmediate(resolve))
  }
}

function script(t: TestContext, text: string): string {
  const folder = temporaryDirectory(t, 'p2p-alert-')
  const path = join(folder, 'on alert.sh')
  writeFileSync(path, `#!/bin/sh\n${text}\n`)
  chmodSync(path, 0o755)
  return path
}

describe('a script', () => {
  test('receives the message on standard input, with no arguments and a minimal environment', async (t) => {
    process.env.P2P_SMTP_PASSWORD = 'hidden'
    t.after(() => delete process.env.P2P_SMTP_PASSWORD)
    const path = script(t, 'cd "$(dirname "$0")" && cat > stdin && env > env && printf "%s" "$#" > count')
    await createScript({ path }).send(MESSAGE, soon())
    const read = (name: string): string => readFileSync(join(path, '..', name), 'utf8')
    assert.deepEqual(JSON.parse(read('stdin')), JSON.parse(JSON.stringify(MESSAGE)))
    assert.equal(read('count'), '0')
    assert.doesNotMatch(read('env'), /hidden|P2P_/)
  })

  test('handles a script that fails, cannot be run or reads no input', async (t) => {
    await assert.rejects(
      createScript({ path: script(t, 'echo "no way" >&2; exit 3') }).send(MESSAGE, soon()),
      /exited with code 3: no way$/,
    )
    await assert.rejects(createScript({ path: '/nonexistent/script' }).send(MESSAGE, soon()), /ENOENT/)
    await createScript({ path: script(t, 'exit 0') }).send(MESSAGE, soon())
    await assert.rejects(
      createScript({ path: script(t, 'head -c 10000000 /dev/zero >&2; exit 1') }).send(MESSAGE, soon()),
      (error: Error) => error.message.length < 700,
    )
  })

  test('is killed along with its child processes when it times out', async (t) => {
    const path = script(t, 'cd "$(dirname "$0")"; sleep 100 & echo $! > child; wait')
    const aborting = new AbortController()
    const sending = createScript({ path }).send(MESSAGE, aborting.signal)
    const file = join(path, '..', 'child')
    await until(() => existsSync(file) && readFileSync(file, 'utf8').trim() !== '')
    const child = Number(readFileSync(file, 'utf8'))
    aborting.abort(new Error('too long'))
    await assert.rejects(sending, { message: 'too long' })
    // A killed process remains listed as a zombie until it is reaped.
    const state = (): string => {
      try {
        return /\) (\w)/.exec(readFileSync(`/proc/${child}/stat`, 'utf8'))?.[1] ?? 'gone'
      } catch {
        return 'gone'
      }
    }
    if (process.platform === 'linux') await until(() => ['gone', 'Z', 'X'].includes(state()))
  })
})

test('gives targets unique names that contain no secrets', () => {
  const senders = alertSenders(systemClock, {
    webhooks: [
      { url: 'https://a.example/x?token=1' },
      { url: 'https://a.example/y' },
      { url: 'https://b.example:8443/' },
    ],
    email: { host: 'mail.example', port: 25, security: 'none', from: 'a@b.c', to: ['d@e.f'] },
    script: '/etc/p2p/on-alert',
  })
  assert.deepEqual(
    senders.map(({ name }) => name),
    ['webhook a.example', 'webhook a.example 2', 'webhook b.example:8443', 'e-mail mail.example', 'script on-alert'],
  )
})

describe('a chat service', () => {
  async function deliver(t: TestContext, format: 'slack' | 'discord' | 'ntfy', text: string) {
    let got = { body: '', query: new URLSearchParams() }
    const url = await webServer(t, (request, response) => {
      got = { body: request.body, query: new URL(request.url ?? '', url).searchParams }
      response.end()
    })
    const alert = { ...ALERT, title: text, detail: text, remedy: `FIX ${text}` }
    await createWebhook({ clock }, { url: `${url}/topic?auth=key`, format }).send(
      alertMessage('fired', alert, { cluster: 'c1', delivery: 'd1', nowMs: 0 }),
      soon(),
    )
    return got
  }

  test('is recognised by its URL, unless that already reads our JSON', () => {
    const formats = {
      'hooks.slack.com/services/T/B/x': 'slack',
      'discord.com/api/webhooks/1/x': 'discord',
      'ntfy.sh/topic': 'ntfy',
      'discord.com/api/webhooks/1/x/slack': 'webhook',
      'ntfy.sh/topic?tpl=1': 'webhook',
      'discord.com.example/x': 'webhook',
    }
    for (const [url, format] of Object.entries(formats)) assert.equal(formatOf(`https://${url}`), format, url)
  })

  test('gets no markup or mention from the text of an alert', async (t) => {
    const text = '<!here> & [ä](b) @all'
    const slack = JSON.parse((await deliver(t, 'slack', text)).body)
    assert.deepEqual([slack.text.split('\n')[1], slack.mrkdwn], ['&lt;!here&gt; &amp; [ä](b) @all', false])
    const discord = JSON.parse((await deliver(t, 'discord', text)).body)
    assert.equal(discord.embeds[0].description.split('\n')[0], String.raw`\<!here\> & \[ä\](b) \@all`)
    assert.deepEqual(discord.allowed_mentions, { parse: [] })
    const { body, query } = await deliver(t, 'ntfy', text)
    assert.equal(body, `${text}\nWhat to do: FIX ${text}`)
    assert.deepEqual(Object.fromEntries(query), { auth: 'key', title: `ALERT: ${text} (error)`, priority: '4' })
  })

  test('gets a long alert within its limits, with the fix', async (t) => {
    const { content, embeds } = JSON.parse((await deliver(t, 'discord', '*'.repeat(9_000))).body)
    assert.ok(content.length <= 2_000 && embeds[0].description.length <= 4_096)
    const { body, query } = await deliver(t, 'ntfy', '語'.repeat(9_000))
    assert.ok(Buffer.byteLength(body) < 4_096 && Buffer.byteLength(query.get('title') ?? '') < 1_024)
    assert.match(body, /FIX/)
  })
})
