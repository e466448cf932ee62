import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { startProblem } from '../../../../src/runtime/processes/start-problem.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'

test("explains a script's broken #! line", {
  skip: process.platform === 'win32',
}, (t) => {
  const folder = temporaryDirectory(t, 'p2p-script-')
  const problem = (text: string | Buffer): string | undefined => {
    writeFileSync(join(folder, 'start'), text)
    return startProblem(join(folder, 'start'))
  }
  assert.equal(problem('#!/bin/sh\necho\n'), undefined)
  assert.equal(problem('#! /bin/sh -e\n'), undefined)
  assert.equal(problem(Buffer.from([0x7f, 0x45, 0x4c, 0x46, 0, 1])), undefined)
  assert.equal(problem(''), undefined)
  assert.match(problem('#!/bin/sh\r\necho\r\n') ?? '', /start has Windows line endings/)
  assert.match(problem('#!/usr/bin/env node\r\n') ?? '', /start has Windows line endings/)
  assert.equal(
    problem('#!/opt/lost/ruby\n'),
    'start requires the interpreter /opt/lost/ruby, which is not installed on this machine',
  )
})

test('reports a program built for another platform before a shell tries to read it', (t) => {
  const folder = temporaryDirectory(t, 'p2p-program-')
  const header = Buffer.alloc(64)
  header.writeUInt32BE(0x7f454c46)
  header.writeUInt16LE(0xb7, 18)
  writeFileSync(join(folder, 'server'), header)
  const problemOn = (machine: string, interpreters: string[] = []): string | undefined =>
    startProblem(join(folder, 'server'), machine, interpreters)
  assert.equal(problemOn('linux-arm64'), undefined)
  assert.equal(problemOn('linux-x64', ['register', 'status', 'qemu-aarch64']), undefined)
  const said = 'server was compiled for linux-arm64, but this machine is linux-x64. Rebuild it for linux-x64'
  assert.equal(problemOn('linux-x64', ['register', 'status', 'python3.11']), said)
  header.writeUInt16LE(0x03, 18)
  writeFileSync(join(folder, 'server'), header)
  assert.equal(problemOn('linux-x64'), undefined, 'it runs programs of 32 bits, too')
})
