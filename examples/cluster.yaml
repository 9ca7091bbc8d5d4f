# The datasets of the manual. The rows are made up.
# A source needs an absolute path, so copy this directory first: mkdir -p /tmp/ancho && cp -r examples /tmp/ancho/
datasets:
  - name: customers
    from: file:///tmp/ancho/examples/customers.csv
    acceleration:
      primary_key: customer_id
      partition_by: ["bucket(4, customer_id)"]

  - name: orders
    from: file:///tmp/ancho/examples/orders.csv
    acceleration:
      partition_by: ["bucket(4, customer_id)"]
