import assert from 'node:assert/strict'
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { get, type IncomingMessage } from 'node:http'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { packBundle } from '../../../src/builds/packing/pack-bundle.ts'
import { findCommand } from '../../../src/runtime/processes/system-tools.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'

const PRIVATE = {
  '.htpasswd': 'SECRET',
  '.hidden/a.txt': 'SECRET',
  '.well-known/.a': 'SECRET',
  'manifest.json': '{"description":"SECRET"}',
  'composer.json': 'SECRET',
  'config.php.bak': 'SECRET',
  'config.json': '{"db":{"password":"SECRET"}}',
  'backup-2.tar.gz': 'SECRET',
  'templates/home.html.twig': 'SECRET',
  'db.inc': 'SECRET',
  'shop.sqlite': 'SECRET',
  'data/.htaccess': 'Require all denied\r\n',
  'data/users/list.txt': 'SECRET',
  "it's.pem": `-----BEGIN PRIVATE KEY-----\n${'SECRET'.repeat(9)}`,
  'server.js': 'SECRET',
  'admin/run.php': 'SECRET',
  'admin/notes/a.txt': 'SECRET',
  'admin/index.php': 'SECRET',
}
const PUBLIC = {
  '.well-known/security.txt': 'contact',
  'img/.htaccess': '<Files "*.php">\nDeny from all\n</Files>\n',
  'img/logo.svg': 'logo',
  'settings.json': '{}',
  'index.php': '<?php echo "home ", $_SERVER["PATH_INFO"] ?? "";',
  'admin.php': `<?php echo $_SERVER['HTTPS'] ?? 'off', ' ', $_SERVER['SERVER_NAME'], ':', $_SERVER['SERVER_PORT'];`,
  'api/index.php': `<?php echo basename(getcwd()), ' ', $_SERVER['SCRIPT_NAME'], ' ', $_SERVER['PATH_INFO'];`,
  'img/index.php': '<?php\n// No listing.\n',
  'upload.php': `<?php echo $_FILES['photo']['size'], ' ', ini_get('post_max_size');`,
  '.user.ini': '; upload_max_filesize = 1M\npost_max_size = 20M\n',
  'mail.php': '<?php echo basename(getcwd());',
}

const skip = findCommand('php', '/') === undefined && 'there is no php'

test('a PHP site gets its routes and uploads, and serves no private files, however the URL is spelled', {
  skip,
}, async (t) => {
  const top = temporaryDirectory(t)
  const folder = join(top, 'unpacked')
  await writeFolder(join(top, 'club'), { ...PRIVATE, ...PUBLIC })
  await writeFolder(folder, { '.keep': '' })
  const { manifest } = await packBundle(join(top, 'club'), join(top, 'bundle'), {
    reserved: [{ path: join(top, 'club/admin') }],
  })
  execFileSync('tar', ['xzf', join(top, 'bundle'), '-C', folder])
  const args = (manifest.manifest.exec?.args ?? []).map((arg) => arg.replace('{port}', '0').replace('{folder}', folder))
  const php = spawn('php', args, { cwd: folder, stdio: ['ignore', 'ignore', 'pipe'] })
  t.after(() => php.kill())
  const [started] = await once(createInterface(php.stderr), 'line')
  const port = /127\.0\.0\.1:(\d+)/.exec(String(started))?.[1]
  // fetch would normalise the path.
  const body = async (path: string, headers = {}): Promise<string> => {
    const [response] = await once(get({ host: '127.0.0.1', port, path, headers, agent: false }), 'response')
    return text(response as IncomingMessage)
  }

  const hidden = [...Object.keys(PRIVATE), 'p2p-bundle.json']
  for (const path of hidden) {
    const encoded = Buffer.from(path).toString('hex').replaceAll(/../g, '%$&')
    const spellings = [
      path,
      encoded,
      `/${path}`,
      `./${path}`,
      `img/../${path}`,
      `${path}?a.css`,
      `${path}/`,
      `${path}/a`,
    ]
    for (const spelling of spellings) assert.equal(await body(`/${spelling}`), 'Not found\n', spelling)
  }
  const pages = ['/', '/books/1', '/mail.php', '/img/logo.svg', '/.well-known/security.txt', '/settings.json']
  assert.deepEqual(await Promise.all(pages.map((path) => body(path))), [
    'home ',
    'home /books/1',
    'unpacked',
    'logo',
    'contact',
    '{}',
  ])
  const routes = ['/sitemap.xml?page=2', '/users/ann%40mail.example', '/api/v1.0/items', '/img/gone.png', '/admin/a.b']
  assert.deepEqual(await Promise.all(routes.map((path) => body(path))), [
    'home /sitemap.xml',
    'home /users/ann@mail.example',
    'api /api/index.php /v1.0/items',
    'home /img/gone.png',
    'Not found\n',
  ])
  const form = new FormData()
  form.set('photo', new Blob([Buffer.alloc(10_000_000)]), 'photo.jpg')
  const uploaded = await fetch(`http://127.0.0.1:${port}/upload.php`, { method: 'POST', body: form })
  assert.equal(await uploaded.text(), '10000000 20M')
  const seen = (host: string, protocol: string) => body('/admin.php', { host, 'x-forwarded-proto': protocol })
  assert.equal(await seen('club.example', 'https'), 'on club.example:443')
  assert.equal(await seen('club.example:8080', 'http'), 'off club.example:8080')
})
