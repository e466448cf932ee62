import { Readable } from 'node:stream'
import type { MachineInstaller } from '../../../../src/api/install/machine-installer.ts'

/** Serves a four-byte release. */
export const stubInstaller: MachineInstaller = {
  keyPins: async () => ['sha256//A='],
  obstacle: async () => undefined,
  script: async (address) => `# ${address}\n`,
  download: () => stubInstaller.release(),
  release: async () => ({ sizeBytes: 4, digest: 'd'.repeat(64), content: Readable.from([Buffer.from('tar!')]) }),
}
