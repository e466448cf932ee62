const ELF_ARCHITECTURES: Readonly<Record<number, string>> = {
  0x03: 'ia32',
  0x28: 'arm',
  0x3e: 'x64',
  0xb7: 'arm64',
  0xf3: 'riscv64',
}
const MACH_ARCHITECTURES: Readonly<Record<number, string>> = { 0x01000007: 'x64', 0x0100000c: 'arm64' }
const WINDOWS_ARCHITECTURES: Readonly<Record<number, string>> = { 0x14c: 'ia32', 0x8664: 'x64', 0xaa64: 'arm64' }
const HEADER_BYTES_MIN = 64

/**
 * Returns the platform that an executable or library was compiled for, in Node.js naming: `linux-x64`, `darwin-arm64`.
 * @param start the first bytes of the file
 * @returns undefined for any other kind of file
 */
export function platformOf(start: Buffer): string | undefined {
  if (start.byteLength < HEADER_BYTES_MIN) return undefined
  if (start.readUInt32BE(0) === 0x7f454c46) return platformName('linux', ELF_ARCHITECTURES[start.readUInt16LE(18)])
  if (start.readUInt32LE(0) === 0xfeedfacf) return platformName('darwin', MACH_ARCHITECTURES[start.readUInt32LE(4)])
  if (start.toString('latin1', 0, 2) !== 'MZ') return undefined
  const header = start.readUInt32LE(0x3c)
  return platformName(
    'win32',
    header + 6 > start.byteLength ? undefined : WINDOWS_ARCHITECTURES[start.readUInt16LE(header + 4)],
  )
}

function platformName(system: string, processor: string | undefined): string {
  return processor === undefined ? system : `${system}-${processor}`
}
