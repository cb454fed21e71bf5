from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [("shop", "0001_initial")]
    # The column accepts NULL, so release 1, which does not know it, can still insert rows.
    operations = [migrations.AddField("order", "note", models.TextField(null=True))]
