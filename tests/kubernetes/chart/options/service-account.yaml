serviceAccount: { name: other, annotations: { a: b } }
