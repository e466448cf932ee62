import assert from 'node:assert/strict'
import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { request } from 'node:https'
import { delimiter, join } from 'node:path'
import { text } from 'node:stream/consumers'
import { promisify } from 'node:util'
import { GITEA } from '../../../scripts/parts.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { type Cleanup, eventually, freePort } from './node-process.ts'

const run = promisify(execFile)

/** Starts a Gitea on loopback with HTTPS, SSH, LFS and the user `team`. */
export async function startGitea(t: Cleanup, address = '127.0.0.1') {
  let server: ChildProcess | undefined
  const stop = async (): Promise<void> => {
    if (server?.exitCode === null && server.kill('SIGKILL')) await once(server, 'exit')
    server = undefined
  }
  t.after(stop)
  const directory = temporaryDirectory(t, 'p2p-gitea-')
  const port = await freePort()
  const sshPort = await freePort()
  const url = `https://${address}:${port}`
  const [config, certificateFile, keyFile] = ['app.ini', 'cert.pem', 'key.pem'].map((name) =>
    join(directory, name),
  ) as [string, string, string]
  const subject = ['-subj', '/CN=forge', '-addext', `subjectAltName=IP:${address}`]
  const key = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-nodes', '-keyout', keyFile]
  await run('openssl', ['req', '-x509', ...key, ...subject, '-out', certificateFile])
  writeFileSync(
    config,
    `I_AM_BEING_UNSAFE_RUNNING_AS_ROOT = true
WORK_PATH = ${directory}
[server]
PROTOCOL = https
HTTP_ADDR = ${address}
HTTP_PORT = ${port}
ROOT_URL = ${url}/
CERT_FILE = ${certificateFile}
KEY_FILE = ${keyFile}
OFFLINE_MODE = true
LFS_START_SERVER = true
START_SSH_SERVER = true
BUILTIN_SSH_SERVER_USER = git
SSH_LISTEN_HOST = ${address}
SSH_PORT = ${sshPort}
SSH_ROOT_PATH = ${directory}/ssh
[database]
DB_TYPE = sqlite3
[security]
INSTALL_LOCK = true
[queue]
TYPE = channel
[indexer]
ISSUE_INDEXER_TYPE = db
[webhook]
ALLOWED_HOST_LIST = loopback
SKIP_TLS_VERIFY = true
[cron.update_checker]
ENABLED = false
[log]
LEVEL = Error
`,
  )
  const env = { PATH: [process.env['PATH'], GITEA].join(delimiter), HOME: directory }
  const gitea = (...args: string[]) => run('gitea', ['--config', config, ...args], { env })
  await gitea('migrate')
  const user = [
    '--username',
    'team',
    '--email',
    'team@example.com',
    '--random-password',
    '--must-change-password=false',
  ]
  const created = await gitea('admin', 'user', 'create', ...user, '--access-token')
  const token = /[\da-f]{40}/.exec(created.stdout)?.[0] as string

  /** Calls the REST API. */
  async function api<T = unknown>(path: string, body?: object): Promise<T> {
    const headers = { authorization: `token ${token}`, 'content-type': 'application/json' }
    const options = { method: body ? 'POST' : 'GET', headers, ca: readFileSync(certificateFile), agent: false }
    const [response] = await once(request(`${url}/api/v1/${path}`, options).end(JSON.stringify(body)), 'response')
    const content = await text(response)
    assert.ok(response.statusCode < 300, `${path}: ${content}`)
    return JSON.parse(content) as T
  }
  async function start(): Promise<void> {
    server ??= spawn('gitea', ['--config', config, 'web'], { env, stdio: 'ignore' })
    await eventually(() => api('version').catch(() => undefined), Boolean)
  }
  await start()
  return { url, sshUrl: `ssh://git@${address}:${sshPort}`, token, certificateFile, keyFile, api, start, stop }
}
