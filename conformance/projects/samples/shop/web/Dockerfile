FROM example
