import assert from 'node:assert/strict'
import { test } from 'node:test'
import { rewriteWarnings } from '../../../src/builds/detect/php-site.ts'
import { writeFolder } from '../bundles/archive/support.ts'
import { fakeUser } from '../cli/fake-context.ts'

test("warns only of rewrite rules that PHP's built-in server does not replace", async (t) => {
  const { folder } = fakeUser(t)
  const rule = 'RewriteRule ^(.+)$ index.php?page=$1'
  for (const text of [rule, `# ${rule}`, 'RewriteRule ^ index.php [L]']) {
    await writeFolder(folder, { 'public/.htaccess': text })
    const warnings = rewriteWarnings({ command: 'php', args: ['-S', 'localhost:80', '-t', 'public'] }, folder)
    assert.deepEqual(
      warnings.map((each) => each.includes(`"${rule}" in public/.htaccess`)),
      text === rule ? [true] : [],
    )
  }
})
