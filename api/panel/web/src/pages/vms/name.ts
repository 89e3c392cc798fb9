/** vmName is the name under which a typed one is saved. Names are host names, so DC01 means dc01. */
export const vmName = (typed: unknown): string => String(typed).trim().toLowerCase()
