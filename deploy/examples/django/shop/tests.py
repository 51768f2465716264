"""These tests need no node, because they use Django's own backends."""

import io
from contextlib import redirect_stdout

from django.core import mail
from django.tasks import default_task_backend
from django.test import TestCase, override_settings

from .models import Order
from .tasks import count_recent_orders, send_receipt, sum_up_sales


def with_backend(path: str) -> override_settings:
    return override_settings(TASKS={"default": {"BACKEND": f"django.tasks.backends.{path}", "QUEUES": []}})


@with_backend("dummy.DummyBackend")  # It only lists the tasks that are enqueued.
class ViewTests(TestCase):
    def setUp(self) -> None:
        default_task_backend.clear()

    def test_an_order_enqueues_its_receipt(self) -> None:
        self.client.post("/", {"email": "ann@example.com", "total": 17})
        [result] = default_task_backend.results
        self.assertEqual((result.task.name, result.args), ("send_receipt", [Order.objects.get().id]))

    def test_the_page_of_an_unfinished_report_polls(self) -> None:
        self.assertContains(self.client.post("/reports/", follow=True), 'http-equiv="refresh"')

    def test_an_unknown_report_is_not_found(self) -> None:
        self.assertEqual(self.client.get("/reports/unknown/").status_code, 404)


@with_backend("immediate.ImmediateBackend")  # It runs each task inside enqueue.
class TaskTests(TestCase):
    def setUp(self) -> None:
        self.order = Order.objects.create(email="ann@example.com", total=17)

    def test_a_repeated_task_sends_no_second_receipt(self) -> None:
        for _ in range(2):
            self.assertEqual(send_receipt.enqueue(self.order.id).status, "SUCCESSFUL")
        self.assertEqual([message.to for message in mail.outbox], [["ann@example.com"]])

    def test_sales_are_summed_up(self) -> None:
        self.assertEqual(sum_up_sales.enqueue().return_value, {"orders": 1, "sales": 17})

    def test_recent_orders_are_counted(self) -> None:
        with redirect_stdout(io.StringIO()) as output:
            count_recent_orders.enqueue(minutes=5)
        self.assertRegex(output.getvalue(), ": 1$")
