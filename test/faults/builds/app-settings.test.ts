/* Pushes a real Flask app whose settings disagree with its p2p.yaml, and follows the warnings until they are gone. */
import { startPlatform } from '../support/gallery/platform.ts'
import assert from 'node:assert/strict'
import type { Form } from '../../../scripts/gallery.ts'
import { downloadedPackages } from '../../../scripts/parts.ts'
import type { Cleanup } from '../../e2e/support/node-process.ts'
import { scenario } from '../support/define-scenario.ts'

const APP = `import os, flask
app = flask.Flask(__name__)
app.secret_key = os.environ["SECRET_KEY"]
app.config["DATABASE"] = os.environ["DATABASE"] if os.getenv("APP_MODE") == "live" else "dev.db"
app.get("/")(lambda: "open")
`
const IGNORED = /Flask ignores the database in its volume, and uses the SQLite file dev\.db.*APP_MODE/

function projectFile(variable: string): string {
  return `name: shop
services:
  web:
    path: .
    build: true
    grant: [net]
    healthy-for: 1s
    volumes: [data]
    secrets: { SECRET_KEY: { generate: true } }
    env: { DATABASE: "{volume:data}/app.db", ${variable} }
`
}

async function askAndRemember(cleanup: Cleanup, form: Form): Promise<string> {
  const options = { form, packages: downloadedPackages('flask'), standIns: ['python'] as const }
  const { cluster, run, forge, create, push } = await startPlatform(cleanup, options)
  const logAfter = async (file: string): Promise<string> => {
    await push('shop', 'Change a setting', { 'p2p.yaml': file })
    return run('repos', 'log', 'shop', '--follow')
  }

  try {
    await create('shop')
    await push('shop', 'Begin', { 'app.py': APP, 'requirements.txt': 'flask\n', 'p2p.yaml': projectFile('TITLE: a') })
    await run('repos', 'add', `${forge.url}/team/shop.git`, '--token')
    assert.match(await run('repos', 'log', 'shop', '--follow'), IGNORED)
    assert.match(await run('repos', 'list', '-o', 'json'), IGNORED)

    const reused = await logAfter(`${projectFile('TITLE: a')}    memory: 200\n`)
    assert.match(reused, IGNORED)
    assert.doesNotMatch(reused, /Asking Flask/)

    const fixed = await logAfter(projectFile('APP_MODE: live'))
    assert.match(fixed, /Asking Flask/)
    assert.doesNotMatch(fixed, /warning:.*Flask/)
    return 'the warning ended with its cause'
  } finally {
    await cluster.coordinator.stop()
  }
}

const TITLE = 'a build asks the app, and a reused build remembers'
scenario('app-settings-program', TITLE, (cleanup) => askAndRemember(cleanup, 'program'))
scenario('app-settings-container', TITLE, (cleanup) => askAndRemember(cleanup, 'container'))
