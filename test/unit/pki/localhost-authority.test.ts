import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createLocalhostAuthority } from '../../../src/pki/index.ts'
import { openssl, skipWithoutOpenssl } from './openssl.ts'

test("openssl trusts a rehearsal's CA only for names below localhost", { skip: skipWithoutOpenssl }, () => {
  const authority = createLocalhostAuthority('A rehearsal')
  const isTrusted = (name: string): boolean => {
    const files = { 'ca.pem': authority.cert, 'server.pem': authority.issue(name).cert }
    const checks = ['-x509_strict', '-purpose', 'sslserver', '-verify_hostname', name]
    return openssl(['verify', ...checks, '-CAfile', 'ca.pem', 'server.pem'], files).ok
  }

  const names = ['localhost', 'ada.blog.localhost', 'bank.example', 'notlocalhost', 'localhost.example']
  assert.deepEqual(names.filter(isTrusted), ['localhost', 'ada.blog.localhost'])
})
