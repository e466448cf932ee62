import assert from 'node:assert/strict'
import { test } from 'node:test'
import { isPythonService } from '../../../../src/service/index.ts'

const IMPORT = 'from layers.service import BaseService'

test('a main.py is a service only if it imports our layers.service', () => {
  for (const main of [
    IMPORT,
    `\uFEFF${IMPORT}`,
    `try:\r\n    ${IMPORT}`,
    'import layers.service as s',
    'from layers import service',
  ]) {
    assert.ok(isPythonService(['main.py'], main), main)
  }
  for (const main of [
    'from fastapi import FastAPI',
    `# ${IMPORT}`,
    'from app.layers.service import X',
    'import layers.services',
  ]) {
    assert.ok(!isPythonService(['main.py'], main), main)
  }
  for (const other of ['layers', 'layers.py', 'main.ts']) assert.ok(!isPythonService(['main.py', other], IMPORT), other)
})
