import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { stringify } from 'yaml'
import type { CliContext } from '../../../src/client/context.ts'
import { proposeProject } from '../../../src/project-file/init/propose-project.ts'
import { readFileProject } from '../../../src/project-file/project/file-project.ts'
import { parseProjectFile } from '../../../src/project-file/project/project-file.ts'
import { resolveServices } from '../../../src/project-file/project/resolve-keys.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { writeFolder } from '../bundles/archive/support.ts'

const FILES = { bucket: 'private' }
const SDK = '@aws-sdk/client-s3'

function read(folder: string) {
  const cli = { workingDirectory: folder, stderr: { write: () => {} } } as unknown as CliContext
  return readFileProject(cli, 'p2p.yaml', { job: true })
}

function nodeApp(packages: string[], variables: string[]): Record<string, string> {
  const dependencies = Object.fromEntries(['express', ...packages].map((name) => [name, '3']))
  return {
    'package.json': JSON.stringify({ scripts: { start: 'node server.js' }, dependencies }),
    'server.js': `${variables.map((name) => `requireEnv("${name}")\n`).join('')}app.listen(process.env.PORT)`,
  }
}

async function propose(t: TestContext, files: Record<string, string>, options: object = {}) {
  const folder = temporaryDirectory(t)
  await writeFolder(folder, files)
  const proposed = await proposeProject(folder, { name: 'shop', domain: 'apps.example', ...options })
  await writeFolder(folder, { 'p2p.yaml': proposed.text })
  await read(folder)
  return { ...proposed, services: parseProjectFile(proposed.text, 'p2p.yaml').services }
}

test('keys that cannot apply to a bucket are refused with their line', async (t) => {
  const refusals: [object, RegExp][] = [
    [{ files: { bucket: true } }, /private/],
    [{ files: { ...FILES, copies: 2 } }, /must be 1 or 3/],
    [{ files: { ...FILES, count: 3 } }, /use "copies: 3"/],
    [{ files: { ...FILES, quota: 20 } }, /such as 500MB or 20GB/],
    [{ files: { ...FILES, quota: '0GB' } }, /at least 1MB/],
    [{ files: { ...FILES, database: 'postgres:17' } }, /"database" does not apply/],
    [{ files: { ...FILES, web: { port: 'admin' } } }, /"web" does not apply/],
    [{ files: { ...FILES, container: { publishOn: '0.0.0.0' } } }, /only "container: false"/],
    [{ files: { ...FILES, hosts: 'shop.example/files' } }, /hostname of its own/],
    [{ files: FILES, web: { path: '.', s3: 'file' } }, /file is not a service with "bucket"; use files/],
    [{ web: { path: '.', quota: '1GB' } }, /"quota" is for a service with "bucket"/],
  ]
  for (const [services, message] of refusals) {
    const folder = temporaryDirectory(t)
    await writeFolder(folder, { 'p2p.yaml': stringify({ name: 'shop', services }) })
    await assert.rejects(read(folder), new RegExp(`p2p.yaml:\\d.*${message.source}`, 's'))
  }
})

test("a preview never gets production's endpoint, and the file's own variables win over s3", () => {
  const services = { files: { ...FILES, hosts: 'files.example' }, web: { path: '.', s3: 'files' } }
  const file = parseProjectFile(stringify({ name: 'shop', env: { AWS_REGION: 'eu' }, services }), 'p2p.yaml')
  const resolved = resolveServices(file.services, ['files'])
  const { env = {} } = resolved.get('web')?.keys ?? {}

  assert.deepEqual([env['AWS_ENDPOINT_URL_S3'], env['AWS_REGION']], ['http://{uses:files}', 'eu'])
  assert.equal(resolved.get('files')?.keys.env, undefined)
})

test('p2p init connects an S3 client under its own variables, and adds a host only for links', async (t) => {
  const variables = ['S3_BUCKET', 'AWS_ACCESS_SECRET', 'AWS_ACCESS_KEY_ID']
  const { services, missingVariables } = await propose(t, nodeApp([SDK], variables))
  assert.deepEqual([services['files'], services['web']?.s3, missingVariables], [FILES, 'files', []])
  assert.deepEqual(services['web']?.env, { S3_BUCKET: '{url:files.name}', AWS_ACCESS_SECRET: '{url:files.password}' })

  const withLinks = [
    nodeApp([SDK, '@aws-sdk/s3-request-presigner'], variables),
    {
      'requirements.txt': 'flask\ndjango-storages[s3]',
      'app.py': 'app = Flask(__name__)\nos.environ["AWS_STORAGE_BUCKET_NAME"]',
    },
    {
      Gemfile: "gem 'rails'\ngem 'aws-sdk-s3'",
      'config.ru': '',
      'config/storage.yml': 'amazon:\n  bucket: <%= ENV["S3_BUCKET"] %>',
    },
  ]
  for (const files of withLinks) {
    const proposed = await propose(t, files)
    assert.match(String(proposed.services['files']?.hosts), /files.*\.apps\.example$/, proposed.text)
  }
})

test('p2p init only offers a bucket that might not work', async (t) => {
  const cases: [Record<string, string>, RegExp, object?][] = [
    [nodeApp([SDK], []), /the bucket's name/],
    [nodeApp(['aws-sdk'], ['S3_BUCKET']), /the bucket's endpoint/],
    [nodeApp([SDK, '@aws-sdk/client-ses'], ['S3_BUCKET']), /client-ses would get/],
    [{ ...nodeApp([SDK], ['S3_BUCKET']), 'app.json': '{"env":{"S3_BUCKET":"photos"}}' }, /already has S3_BUCKET/],
    [nodeApp([SDK], ['S3_BUCKET']), /no node has Garage 2/, { nodes: { hasEngine: false, databases: [] } }],
  ]
  for (const [files, reason, options] of cases) {
    const { services, summary } = await propose(t, files, options)
    assert.deepEqual(Object.keys(services), ['web'])
    assert.match(summary.join('\n'), new RegExp(`${reason.source}.*"s3: files"`))
  }
})
