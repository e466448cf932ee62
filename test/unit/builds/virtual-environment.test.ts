import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import { environmentMismatch } from '../../../src/builds/python/virtual-environment.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { writeFolder } from '../bundles/archive/support.ts'

test('a virtual environment is ready if it has what a node would install, and the code imports nothing else from it', async (t) => {
  const folder = temporaryDirectory(t)
  await writeFolder(join(folder, '.venv/lib/python3.12/site-packages'), {
    'Flask-3.1.0.dist-info/METADATA': 'Requires-Dist: Jinja2>=3',
    'Flask-3.1.0.dist-info/RECORD': 'flask/__init__.py,,',
    'jinja2-3.0.dist-info/RECORD': 'jinja2/__init__.py,,',
    'six-1.17.0.dist-info/RECORD': 'six.py,,',
  })

  for (const [requirements, code, expected] of [
    ['flask', 'import flask\nfrom jinja2 import Template', undefined],
    ['Flask==3.1\ncolorama; os_name == "nt"', 'import os', undefined],
    ['flask\nredis', '', 'it lacks redis'],
    ['flask==2.0.1', '', 'it has flask 3.1.0, not 2.0.1'],
    ['flask', 'import six', 'the code imports six from it, which requirements.txt does not list'],
  ] as const) {
    await writeFolder(folder, { 'requirements.txt': requirements, 'main.py': code })
    assert.equal(environmentMismatch(folder, join(folder, '.venv')), expected, requirements)
  }
})
