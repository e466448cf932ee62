import { spawn } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { SEAWEEDFS } from '../../../scripts/parts.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { type Cleanup, eventually, freePort } from './node-process.ts'

/** Starts an S3 server on loopback. @returns its URL */
export async function startS3(t: Cleanup, credential: { accessKey: string; secretKey: string }): Promise<string> {
  const stop = new AbortController()
  t.after(() => stop.abort())
  const cwd = temporaryDirectory(t, 'p2p-s3-')
  const identity = { name: 'p2p', credentials: [credential], actions: ['Admin', 'Read', 'Write', 'List'] }
  writeFileSync(join(cwd, 's3.json'), JSON.stringify({ identities: [identity] }))
  mkdirSync(join(cwd, 's3'))
  const ports: string[] = []
  for (const name of ['s3', 'master', 'volume', 'filer'])
    ports.push(`-${name}.port=${await freePort()}`, `-${name}.port.grpc=${await freePort()}`)
  const args = [
    ...'server -s3 -s3.config=s3.json -s3.port.iceberg=0 -master.telemetry=false'.split(' '),
    ...'-ip=127.0.0.1 -ip.bind=127.0.0.1 -dir=s3 -master.volumeSizeLimitMB=16'.split(' '),
    ...ports,
  ]
  const server = spawn(SEAWEEDFS, args, { cwd, stdio: 'ignore' })
  stop.signal.addEventListener('abort', () => server.kill('SIGKILL'))
  const url = `http://127.0.0.1:${ports[0]?.split('=')[1]}`
  await eventually(() => fetch(url).catch(() => undefined), Boolean)
  return url
}
