/** What forms say that make or change an object. */
export default {
  create: 'Create',
  save: 'Save',
  created: (name: string) => `Created ${name}.`,
  saved: (name: string) => `Saved ${name}.`,
  not: {
    number: 'Enter a number.',
    size: 'Enter a size, e.g. 64 GiB.',
    span: 'Enter a duration, e.g. 90d or 12h.',
  } as Record<string, string>,
  repeatedKey: (key: string) => `The key ${key} is given twice. A key can have only one value.`,
  conflict: {
    title: 'Someone else changed this while you were editing',
    kept: 'Your edits are still in the form. Merge their changes to continue.',
    both: (fields: string) => `You both changed: ${fields}. All other changes are merged.`,
    merge: 'Merge their changes',
    mine: 'Merge, and use my values',
    theirs: 'Merge, and use their values',
    waits: 'Merge the newer changes first.',
  },
  first: 'The plan appears here once the form is complete.',
}
