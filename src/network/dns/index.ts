export { DnsServer, type DnsServerOptions, type DnsStats } from './dns-server.ts'
